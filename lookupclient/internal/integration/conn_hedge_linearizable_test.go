package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// placementSpan is one placement of an identity that a single writer places and removes. It records
// when the Place and the Remove started and finished; later times are zero until then.
type placementSpan struct {
	epoch                                        placement.Epoch
	placeStart, placeEnd, removeStart, removeEnd time.Time
}

// Nearly all lookups are hedged and many are pipelined, while link delays vary and the servers are
// partitioned in turn. Every result must be linearizable.
func TestHedge_LinearizableUnderFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		w.member("m", nil)
		writer := w.client("writer")
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		var mu sync.Mutex
		var history []*placementSpan
		stop := make(chan struct{})
		var tasks sync.WaitGroup
		tasks.Go(func() {
			for x := (*placementSpan)(nil); ; {
				select {
				case <-stop:
					return
				case <-time.After(30 * time.Millisecond):
				}
				x = &placementSpan{placeStart: time.Now()}
				mu.Lock()
				history = append(history, x)
				mu.Unlock()
				p, _, err := writer.Place(ctx, cart(1))
				if err != nil {
					t.Errorf("place: %v", err)
					return
				}
				mu.Lock()
				x.epoch, x.placeEnd = p.Epoch, time.Now()
				mu.Unlock()
				time.Sleep(30 * time.Millisecond)
				mu.Lock()
				x.removeStart = time.Now()
				mu.Unlock()
				if err := writer.Remove(ctx, cart(1), p.Epoch, nil); err != nil {
					t.Errorf("remove: %v", err)
					return
				}
				mu.Lock()
				x.removeEnd = time.Now()
				mu.Unlock()
			}
		})
		type result struct {
			begin, end time.Time
			epoch      placement.Epoch // zero if not placed
			by         string
		}
		readers := []string{"a", "b", "c", "d", "e", "f"}
		var results []result
		var hedges atomic.Int64
		var sent traffic
		for _, host := range readers {
			c := w.clientWith(host, func(c *lookupclient.Config) {
				c.HedgeAfter = time.Millisecond
				c.Hooks.Hedge = func() { hedges.Add(1) }
				sent.count(c)
			})
			for range 4 {
				tasks.Go(func() {
					for {
						select {
						case <-stop:
							return
						case <-time.After(time.Millisecond):
						}
						x := result{begin: time.Now()}
						p, err := c.Lookup(ctx, cart(1))
						x.end, x.epoch, x.by = time.Now(), p.Epoch, p.ServedBy
						if err != nil && !errors.Is(err, lookupclient.ErrNotPlaced) {
							continue
						}
						mu.Lock()
						results = append(results, x)
						mu.Unlock()
					}
				})
			}
		}
		rng := rand.New(rand.NewPCG(3, 3))
		for begin := time.Now(); time.Since(begin) < seconds(20, 6); {
			for _, s := range w.c.Servers {
				for _, host := range readers {
					w.c.Network.Delay(host, s.Host, time.Duration(rng.Int64N(int64(15*time.Millisecond))))
					w.c.Network.Delay(s.Host, host, time.Duration(rng.Int64N(int64(15*time.Millisecond))))
				}
			}
			cut := w.c.Servers[rng.IntN(3)]
			cut.Isolate(true)
			if rng.IntN(2) == 0 {
				cut.Isolate(false)
			}
			time.Sleep(time.Duration(rng.Int64N(int64(3 * time.Second))))
			cut.Isolate(false)
		}
		close(stop)
		tasks.Wait()
		absent := 0
		for _, x := range results {
			if x.epoch == 0 {
				absent++
			}
			for i, p := range history {
				switch {
				case x.epoch != 0 && p.epoch == x.epoch:
					if x.end.Before(p.placeStart) || !p.removeEnd.IsZero() && x.begin.After(p.removeEnd) {
						t.Errorf("%s returned epoch %d between %v and %v, but it existed only from %v to %v", x.by, x.epoch, x.begin, x.end, p.placeStart, p.removeEnd)
					}
				case !p.placeEnd.IsZero() && p.placeEnd.Before(x.begin) && (p.removeStart.IsZero() || p.removeStart.After(x.end)):
					t.Errorf("%s returned epoch %d between %v and %v, want placement %d with epoch %d", x.by, x.epoch, x.begin, x.end, i, p.epoch)
				}
			}
		}
		t.Logf("%d placements, %d lookups, %d of them found no owner, %d were hedged, %d were unary", len(history), len(results), absent, hedges.Load(), sent.rpcs.Load())
		if least := longtest.Rounds(50, 5); len(history) < least || absent < least || len(results)-absent < least || min(hedges.Load(), int64(len(results))-sent.rpcs.Load()) < int64(least)/3 {
			t.Errorf("want at least %d placements, hits and misses, and a third as many hedged and pipelined lookups", least)
		}
	})
}
