package admission

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Clients with different numbers of callers and sizes of calls get equal shares of a full gate.
func TestFairGate_Shares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFairGate(300, 300, 1<<20)
		end := time.Now().Add(2 * time.Second)
		clients := map[string]struct{ callers, size int }{"many": {1000, 1}, "few": {150, 1}, "batches": {100, 10}}
		done := map[string]*atomic.Int64{}
		var callers sync.WaitGroup
		for name, c := range clients {
			work := &atomic.Int64{}
			done[name] = work
			for range c.callers {
				callers.Go(func() {
					for time.Now().Before(end) {
						if release := g.enter(t.Context(), name, c.size, time.Until(end)); release != nil {
							time.Sleep(20 * time.Millisecond)
							work.Add(int64(c.size))
							release()
						}
					}
				})
			}
		}
		callers.Wait()
		const share = 100 * 100 // a third of the gate, 100 times
		for name, work := range done {
			if n := work.Load(); n < share*8/10 || n > share*12/10 {
				t.Errorf("client %s did %d, want about %d", name, n, share)
			}
		}
	})
}

// The limit rises to its upper bound while work is quick, and falls to its lower bound if it is
// slow.
func TestFairGate_Adapts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFairGate(10, 100, 1000)
		for _, phase := range []struct {
			work time.Duration
			want int
		}{{gatePeriod / 4, 100}, {gatePeriod * 4, 10}} {
			end := time.Now().Add(40 * gatePeriod)
			var callers sync.WaitGroup
			for range 200 {
				callers.Go(func() {
					for time.Now().Before(end) {
						if release := g.enter(t.Context(), "client", 1, time.Until(end)); release != nil {
							time.Sleep(phase.work)
							release()
						}
					}
				})
			}
			callers.Wait()
			if g.limit != phase.want {
				t.Errorf("work of %v: limit %d, want %d", phase.work, g.limit, phase.want)
			}
		}
	})
}

func TestFairGate_RejectedWorkKeepsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFairGate(10, 100, 1000)
		for range 40 {
			release := g.enter(t.Context(), "client", 50, time.Second)
			g.discount(50)
			release()
			time.Sleep(gatePeriod / 10)
		}
		if g.limit != 10 {
			t.Errorf("limit %d, want 10: no work was done", g.limit)
		}
	})
}

func TestFairGate_Refusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newFairGate(1, 1, 5)
		release := g.enter(t.Context(), "noisy", 1, 0)
		refusedAfter := func(client string) time.Duration {
			begin := time.Now()
			if g.enter(t.Context(), client, 5, time.Second) != nil {
				t.Errorf("%s was admitted to a full gate", client)
			}
			return time.Since(begin)
		}
		if took := refusedAfter("noisy"); took != time.Second {
			t.Errorf("refused after %v, want the timeout", took)
		}
		go g.enter(t.Context(), "noisy", 5, time.Minute)
		synctest.Wait()
		if noisy, quiet := refusedAfter("noisy"), refusedAfter("quiet"); noisy != 0 || quiet != time.Second {
			t.Errorf("with a full queue: its owner waited %v, want 0; another client waited %v, want the timeout", noisy, quiet)
		}
		release()
	})
}

// With random sizes, timeouts and repeated releases, the limit holds and nothing leaks.
func TestFairGate_Random(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			const limit, largest = 50, 10
			g := newFairGate(limit, limit, 200)
			var running, admitted, refused atomic.Int64
			var callers sync.WaitGroup
			for caller := range uint64(60) {
				rng := rand.New(rand.NewPCG(seed, caller))
				callers.Go(func() {
					for range 30 {
						size := 1 + rng.IntN(largest)
						release := g.enter(t.Context(), string(rune('a'+rng.IntN(5))), size, time.Duration(rng.IntN(20)))
						if release == nil {
							refused.Add(1)
							continue
						}
						admitted.Add(1)
						if n := running.Add(int64(size)); n >= limit+largest {
							t.Errorf("seed %d: %d in progress", seed, n)
						}
						time.Sleep(time.Duration(rng.IntN(10)))
						running.Add(-int64(size))
						release()
						release()
					}
				})
			}
			callers.Wait()
			if g.running != 0 || g.waiting != 0 || len(g.clients)+len(g.queue) != 0 || admitted.Load() == 0 || refused.Load() == 0 {
				t.Errorf("seed %d: %d admitted, %d refused, and left: %d running, %d waiting, %d clients", seed, admitted.Load(), refused.Load(), g.running, g.waiting, len(g.clients))
			}
		})
	}
}
