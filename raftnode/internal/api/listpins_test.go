package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

func mustKeep(t *testing.T, p *listPins, c cursor) string {
	t.Helper()
	token, err := p.keep("s1", c)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// Other callers start lists after one list has served its first page, or more.
func TestPins_OtherLists(t *testing.T) {
	small, large := listed(t, 10).Publish(), listed(t, pinnedEntriesMax/pinnedViewsMin).Publish()
	for _, tt := range []struct {
		name   string
		view   *snapshot.View
		own    pinState
		others int
		state  pinState // of the others
		writes bool     // each of the others sees a newer view
		// want is the result of the list's next page, wantOthers that of the last other list.
		want, wantOthers apiv1.Reason
	}{
		{"same view", large, pinFirstPage, 1000, pinFirstPage, false, "", ""},
		{"small views", small, pinFirstPage, 200, pinFirstPage, true, "", ""},
		{"large views that fit", large, pinFirstPage, pinnedViewsMin - 1, pinReading, true, "", ""},
		{"finished lists go first", large, pinFirstPage, 100, pinFinished, true, "", ""},
		{"a list being read stays", large, pinReading, 100, pinFirstPage, true, "", ""},
		{"too many views", large, pinFirstPage, pinnedViewsMin, pinFirstPage, true, apiv1.ReasonIndexCompacted, ""},
		{"too many lists", small, pinFirstPage, pinsMax, pinFirstPage, false, apiv1.ReasonIndexCompacted, ""},
		{"all views being read", large, pinReading, pinnedViewsMin, pinReading, true, "", apiv1.ReasonOverloaded},
		{"all lists being read", small, pinReading, pinsMax, pinReading, false, "", apiv1.ReasonOverloaded},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &listPins{}
				defer p.close()
				start := func(v *snapshot.View, state pinState) (string, error) {
					time.Sleep(time.Millisecond)
					token, err := p.keep("s1", cursor{view: v})
					if err == nil && state != pinFirstPage {
						if c, _ := p.find(token); state == pinFinished {
							p.markFinished(c.pin)
						}
					}
					return token, err
				}
				own, err := start(tt.view, tt.own)
				for i := 0; i < tt.others && err == nil; i++ {
					v := tt.view
					if tt.writes {
						newer := *v
						newer.Index, v = v.Index+uint64(i)+1, &newer
					}
					if _, err = start(v, tt.state); err != nil && i < tt.others-1 {
						t.Fatalf("list %d: %v", i, err)
					}
				}
				if reason, _, retry := apiv1.ReasonOf(err); reason != tt.wantOthers || err != nil && retry == 0 {
					t.Errorf("the last other list: %v, retry after %v, want %q", err, retry, tt.wantOthers)
				}
				time.Sleep(pinTTL - 5*time.Second)
				c, err := p.find(own)
				reason, data, retry := apiv1.ReasonOf(err)
				if reason != tt.want || err == nil && c.view != tt.view || err != nil && (retry == 0 || data["evicted"] != "true") {
					t.Errorf("the next page: %v with %v, retry after %v, want %q", err, data, retry, tt.want)
				}
			})
		})
	}
}

func TestPins_Expiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, v := &listPins{}, snapshot.Empty()
		first, other := mustKeep(t, p, cursor{view: v, at: 7}), mustKeep(t, p, cursor{view: v})
		time.Sleep(pinTTL - time.Second)
		c, err := p.find(first)
		if err != nil || c.view != v || c.at != 7 {
			t.Fatalf("find: %+v, %v", c, err)
		}
		c.at++
		last := mustKeep(t, p, c)
		if _, err := p.find(other); err != nil || len(p.list) != 2 || last == first {
			t.Errorf("%d pins after the second page, %v", len(p.list), err)
		}
		p.markFinished(c.pin)
		if _, err := p.find(last); err != nil {
			t.Errorf("the last page again: %v", err)
		}
		p.markFinished(c.pin)
		time.Sleep(finishedPinTTL + time.Second)
		_, err = p.find(last)
		if reason, data, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonIndexCompacted || data["evicted"] != "" {
			t.Errorf("after the last page: %v with %v", err, data)
		}
		if _, err := p.find(other); err != nil {
			t.Errorf("another list of the same view: %v", err)
		}
		time.Sleep(2 * pinTTL)
		if p.mu.Lock(); len(p.list) != 0 || p.timer != nil {
			t.Errorf("%d pins after two minutes without a request", len(p.list))
		}
		p.mu.Unlock()
		mustKeep(t, p, cursor{view: v})
		if p.close(); len(p.list) != 0 {
			t.Errorf("%d pins after close", len(p.list))
		}
	})
}
