package api

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/cputime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// Exactly one request reports that it created a placement, regardless of its part in earlier
// placements.
func TestPlace_ReportsCreatorOnce(t *testing.T) {
	done := fsm.Result{Verdict: placement.Done, Entry: placement.Entry{Epoch: 7}}
	other := fsm.Result{Verdict: placement.Already, Entry: placement.Entry{Epoch: 9}}
	again := fsm.Result{Verdict: placement.Done, Entry: placement.Entry{Epoch: 9}}
	for _, tt := range []struct {
		name    string
		results []fsm.Result
		settled placement.Entry
		want    bool
	}{
		{"it is the one that was made", []fsm.Result{done}, placement.Entry{Epoch: 7}, true},
		{"the next candidate has it", []fsm.Result{done}, placement.Entry{Epoch: 8, Attempt: 1}, true},
		{"the first candidate left, and another one has it", []fsm.Result{done}, placement.Entry{Epoch: 8}, true},
		{"it was removed, and the next candidate for another request's has it", []fsm.Result{done}, placement.Entry{Epoch: 10, Attempt: 1}, false},
		{"the next candidate for another request's has it", []fsm.Result{other}, placement.Entry{Epoch: 10, Attempt: 1}, false},
		{"it was there", []fsm.Result{other}, placement.Entry{Epoch: 9}, false},
		{"it was removed, and another request placed it before anybody looked", []fsm.Result{done}, placement.Entry{Epoch: 9}, false},
		{"it was removed, and another request's was found", []fsm.Result{done, other}, placement.Entry{Epoch: 9}, false},
		{"it was removed, and made again", []fsm.Result{done, again}, placement.Entry{Epoch: 9}, true},
		{"a removal was in the way at first", []fsm.Result{{Verdict: placement.Unsettled}, again}, placement.Entry{Epoch: 9}, true},
		{"a removal was in the way, and another request was first", []fsm.Result{done, {Verdict: placement.Unsettled}}, placement.Entry{Epoch: 9}, false},
	} {
		p := &placeOp{}
		for _, r := range tt.results {
			if err := p.handleResult(r, nil); err != nil {
				t.Fatalf("%s: %v", tt.name, err)
			}
		}
		p.next(tt.settled, 0, fakeHistory{})
		if got := p.created(tt.settled); got != tt.want {
			t.Errorf("%s: created is %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A request does not recreate a placement that another caller ended, even if it never saw that
// placement settled.
func TestPlace_FencedAfterRemoval(t *testing.T) {
	done := fsm.Result{Verdict: placement.Done, Entry: placement.Entry{Epoch: 7}}
	arrived := fsm.Result{Verdict: placement.Already, Entry: placement.Entry{Epoch: 7}}
	for _, tt := range []struct {
		name        string
		result      fsm.Result
		lived, want bool
	}{
		{"it was settled", done, true, true},
		{"its owner ended before it confirmed", done, false, false},
		{"another request had placed it", arrived, true, false},
		{"a removal was in the way", fsm.Result{Verdict: placement.Unsettled}, true, false},
		{"a former attempt had placed it", fsm.Result{Verdict: placement.Done, Remembered: true}, false, true},
	} {
		p := &placeOp{}
		if err := p.handleResult(tt.result, nil); err != nil {
			t.Fatal(err)
		}
		if got := p.next(placement.Entry{}, 20, fakeHistory{lived: tt.lived}) == stepFenced; got != tt.want {
			t.Errorf("%s: fenced is %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A request that has placed nothing yet keeps its ID when it places the absent identity. Otherwise
// a retry could place the identity again after another caller removed the first attempt's
// placement.
func TestPlace_RenewsOnlyUsedRequestID(t *testing.T) {
	done := fsm.Result{Verdict: placement.Done, Entry: placement.Entry{Epoch: 7}}
	other := fsm.Result{Verdict: placement.Already, Entry: placement.Entry{Epoch: 9}}
	removed := fsm.Result{Verdict: placement.Unsettled}
	of := func(r fsm.Result) fsm.Result { r.Remembered = true; return r }
	first := snapshot.RequestID{1}
	for _, tt := range []struct {
		name    string
		again   uint64
		results []fsm.Result
		want    snapshot.RequestID
	}{
		{"it was there, and was removed before anybody looked", 0, []fsm.Result{other}, first},
		{"a removal was in the way", 0, []fsm.Result{removed}, first},
		{"a removal was in the way, and another request was first", 0, []fsm.Result{removed, other}, first},
		{"its owner ended before it confirmed", 0, []fsm.Result{done}, first.Next()},
		{"so did that of a former attempt", 5, []fsm.Result{of(done)}, first.Next()},
		{"a removal was in the way of a later attempt, which is remembered", 5, []fsm.Result{removed}, first.Next()},
		{"it was in the way of that, and this is the first attempt", 0, []fsm.Result{of(removed)}, first.Next()},
	} {
		p := &placeOp{command: fsm.Command{Request: first, Since: tt.again, Again: tt.again != 0}}
		for _, r := range tt.results {
			if err := p.handleResult(r, nil); err != nil {
				t.Fatalf("%s: %v", tt.name, err)
			}
		}
		p.renew()
		if got := p.command.Request; got != tt.want || p.command.Again != (tt.again != 0) {
			t.Errorf("%s: the request is %x, want %x", tt.name, got, tt.want)
		}
	}
}

// crowd returns a state with n members, none of which hosts carts.
func crowd(t *testing.T, n int) *snapshot.View {
	t.Helper()
	m := fsm.New(snapshot.Empty())
	apply := func(index uint64, entry []byte) {
		if _, err := m.Apply(index, 1, entry); err != nil {
			t.Fatal(err)
		}
	}
	apply(1, fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", Seed: 1, MemberTTL: 1, Time: 1}))
	var joins [][]byte
	for i := range n {
		c, err := fsm.Encode(fsm.Command{Body: &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "a:1", Kinds: []string{"file"}}}})
		if err != nil {
			t.Fatal(err)
		}
		joins = append(joins, c)
	}
	apply(2, fsm.AppendEntry(nil, fsm.Batch{Term: 1}, joins))
	return m.Publish()
}

// Thousands of callers may retry a kind whose hosts are still starting. Building their error must
// be cheap however many members there are.
func TestNoEligible_CheapWithManyMembers(t *testing.T) {
	took := func(members int) time.Duration {
		v := crowd(t, members)
		return cputime.Least(50, func() {
			_ = apimsg.NoEligible(v, placement.Identity{Kind: "cart", Key: "42"}, nil)
		})
	}
	if few, many := took(10), took(3000); many > 25*few {
		t.Errorf("it takes %v with 10 members, and %v with 3000", few, many)
	}
}

// ExpireMember checks its condition on every state change, before the next entry is applied. That
// must be cheap even with many members.
func TestExpire_CheapWithManyMembers(t *testing.T) {
	took := func(members int) time.Duration {
		v := crowd(t, members)
		of := []uint64{uint64(liveIncarnations(v, "m7", nil)[0])}
		return cputime.Least(50, func() {
			for range 100 {
				if len(liveIncarnations(v, "m7", of)) != 1 || lastEndIndex(v, "m7", of) != 0 || len(liveIncarnations(v, "m8", of)) != 0 {
					t.Fatal("want one live incarnation of m7, and none of m8")
				}
			}
		})
	}
	if few, many := took(10), took(3000); many > 25*few {
		t.Errorf("it takes %v with 10 members, and %v with 3000", few, many)
	}
}

// If the tenure ends while an applied Place waits for its owner, the error must not claim that
// nothing was changed.
func TestPlace_UnknownAfterLostLeadership(t *testing.T) {
	done := fsm.Result{Verdict: placement.Done, Entry: placement.Entry{Epoch: 7}}
	arrived := fsm.Result{Verdict: placement.Already, Entry: placement.Entry{Epoch: 9}}
	removed := fsm.Result{Verdict: placement.Unsettled}
	for _, tt := range []struct {
		name    string
		results []fsm.Result
		err     error
		want    apiv1.Reason
	}{
		{"it was placed by the request", []fsm.Result{done}, raftgroup.ErrNotLeader, apiv1.ReasonOutcomeUnknown},
		{"it was placed by the request, removed, and is to be placed again", []fsm.Result{done, removed}, raftgroup.ErrNotLeader, apiv1.ReasonOutcomeUnknown},
		{"it was placed by the request, and the queue is full", []fsm.Result{done}, raftgroup.ErrQueueFull, apiv1.ReasonOutcomeUnknown},
		{"it was placed by the request, and the caller went away", []fsm.Result{done}, context.Canceled, apiv1.ReasonOutcomeUnknown},
		{"it was placed by a former attempt", []fsm.Result{{Verdict: placement.Done, Remembered: true}}, raftgroup.ErrNotLeader, apiv1.ReasonOutcomeUnknown},
		{"somebody else had placed it", []fsm.Result{arrived}, raftgroup.ErrNotLeader, apiv1.ReasonNoLeader},
		{"a removal was in the way", []fsm.Result{removed}, raftgroup.ErrNotLeader, apiv1.ReasonNoLeader},
		{"nothing was proposed", nil, raftgroup.ErrQueueFull, apiv1.ReasonOverloaded},
	} {
		p := &placeOp{}
		for _, r := range tt.results {
			if err := p.handleResult(r, nil); err != nil {
				t.Fatalf("%s: %v", tt.name, err)
			}
		}
		for what, err := range map[string]error{"proposal": p.handleResult(fsm.Result{}, tt.err), "wait": p.failed(tt.err)} {
			if got, _, _ := apiv1.ReasonOf(err); got != tt.want {
				t.Errorf("%s, and the %s fails: %s, want %s (%v)", tt.name, what, got, tt.want, err)
			}
		}
	}
}

// fakeHistory is a history in which each epoch is the next candidate of the one before it.
type fakeHistory struct{ lived bool }

func (fakeHistory) ReplacedCandidate(_ placement.Identity, from, to placement.Epoch, _ uint64) bool {
	return to == from+1
}

func (h fakeHistory) WasSettled(placement.Identity, placement.Epoch, uint64) bool { return h.lived }
