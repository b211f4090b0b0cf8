//go:build linux

package database

import (
	"context"
	"errors"
	"log"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// cachedList relies on each write to reset its length.
type cachedList struct {
	Items  []string
	length int
}

// Each change of a batch gets the value that Update would give it, and a large one fails alone.
func TestBatch_ChangesAreIndependent(t *testing.T) {
	for name, setup := range map[string]batchSetup{
		"as opened":               {sharesWrites: true},
		"wrapped Write":           {wrapsWrite: true},
		"Claim drops its context": {dropsContext: true, sharesWrites: true},
		"rebuilt":                 {isRebuilt: true, sharesWrites: true},
		"rebuilt, wrapped Write":  {isRebuilt: true, wrapsWrite: true},
		"KeepWritten":             {wrapsWrite: true, keepsWritten: true},
		"rebuilt, KeepWritten":    {isRebuilt: true, wrapsWrite: true, keepsWritten: true, sharesWrites: true},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, setup.run) })
	}
}

// batchSetup is what a program does to the State of sqlstate, and whether Batch must then share writes.
type batchSetup struct {
	isRebuilt, wrapsWrite, dropsContext, keepsWritten bool
	sharesWrites                                      bool
}

func (s batchSetup) apply(lists *lookupclient.State[cachedList]) *lookupclient.State[cachedList] {
	claim, write := lists.Claim, lists.Write
	if s.isRebuilt {
		lists = &lookupclient.State[cachedList]{Claim: claim, Write: write}
	}
	if s.wrapsWrite {
		lists.Write = func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v cachedList) error {
			return write(ctx, id, epoch, v)
		}
	}
	if s.dropsContext {
		lists.Claim = func(_ context.Context, id placement.Identity, epoch placement.Epoch) (cachedList, error) {
			return claim(context.Background(), id, epoch)
		}
	}
	lists.KeepWritten = s.keepsWritten
	return lists
}

func (s batchSetup) run(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged) // a member without a logger uses the default
	site := newSite(t, subject{driver: "sqlite"})
	lists := s.apply(openWith[cachedList](t, site, sqlstate.Options{}))
	c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
	kinds := map[string]lookupclient.Kind{"cart": lists.Kind(lookupclient.Kind{})}
	h := &host{client: c.Client(), member: c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})}
	add := func(ctx context.Context, a *lookupclient.Activation, item string) error {
		_, err := lists.Batch(ctx, a, func(v *cachedList) error {
			if v.length != 0 && !s.keepsWritten {
				t.Errorf("a change got the stale length %d", v.length)
			}
			v.Items = append(v.Items, item)
			v.length = len(v.Items)
			return nil
		})
		return err
	}

	var requests sync.WaitGroup
	_, err := h.do(t, 1, func(_ context.Context, a *lookupclient.Activation) error {
		for _, item := range []string{"a", "b", strings.Repeat("x", sqlstate.ValueBytesMax), "c", "d"} {
			requests.Go(func() {
				err := a.Do(t.Context(), func(ctx context.Context, a *lookupclient.Activation) error { return add(ctx, a, item) })
				if errors.Is(err, sqlstate.ErrValue) != (len(item) > 1) {
					t.Errorf("%.10s: got %v, want ErrValue only for the large item", item, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	requests.Wait()
	check(t, err)
	wantVersion, wantWarnings := "5", 1 // the claim uses one version
	if s.sharesWrites {
		wantVersion, wantWarnings = "3", 0
	}
	if got := strings.Count(logged.String(), "Batch writes each change alone"); got != wantWarnings {
		t.Errorf("got %d warnings, want %d:\n%s", got, wantWarnings, &logged)
	}
	site.wantRows(t, "SELECT version, value FROM berth_state", wantVersion+` {"Items":["a","b","c","d"]}`)
}
