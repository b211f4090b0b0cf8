package integration_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// The lookups of last known owners depend on the time, and not on the number of waiting requests.
func TestOverload_WaitingSharesLookups(t *testing.T) {
	const requests, callsMax = 300, 60
	for name, c := range map[string]struct {
		prepare    func(t *testing.T, w *world)
		latency    time.Duration // of a call
		wantServed int64
	}{
		"slow activations": {func(_ *testing.T, w *world) {
			w.memberWith("a", lookupclient.Kind{MaxActivating: requests, Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
				ctxtime.Sleep(ctx, time.Second)
				return nil
			}})
		}, 0, requests},
		"no majority": {func(t *testing.T, w *world) {
			w.member("a", nil)
			must(w.client("placer").PlaceAll(t.Context(), carts(requests)))(t)
			time.Sleep(time.Second) // the followers apply the placements
			w.failServers("killed", 1)
			time.Sleep(5 * time.Second) // the survivor's read lease expires
		}, 10 * time.Millisecond, requests},
		"no server": {func(_ *testing.T, w *world) { w.failServers("killed", 0) }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubbleWith(t, 3, withLongLease, func(t *testing.T, w *world) {
				var calls, served atomic.Int64
				client := w.syncedClient("client", func(config *lookupclient.Config) {
					config.Hooks.Call = func(call lookupclient.Call) {
						if call.Method == apiv1.Placements_BatchLookup_FullMethodName {
							calls.Add(1)
							time.Sleep(c.latency)
						}
					}
				})
				c.prepare(t, w)

				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				var callers sync.WaitGroup
				// An invalid key must not fail the lookups that it would share a call with.
				for _, id := range append(carts(requests), placement.Identity{Kind: "cart", Key: "\xff"}) {
					time.Sleep(time.Millisecond)
					callers.Go(func() {
						_ = client.Reach(ctx, id, func(_ context.Context, p lookupclient.Placement) error {
							if p.Identity == id {
								served.Add(1)
							}
							return nil
						})
					})
				}
				callers.Wait()
				if served.Load() != c.wantServed || calls.Load() > callsMax {
					t.Errorf("got %d requests served and %d calls, want %d and at most %d", served.Load(), calls.Load(), c.wantServed, callsMax)
				}
			})
		})
	}
}

// resolveAtRate starts one resolution of a new identity in each interval, and waits for all.
func resolveAtRate(t *testing.T, c *lookupclient.Client, n int, interval time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var callers sync.WaitGroup
	for _, id := range carts(n) {
		time.Sleep(interval)
		callers.Go(func() {
			if _, err := c.Resolve(ctx, id); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
}

// The retries depend on what the member completes, and still keep it busy.
func TestOverload_RetriesFollowProgress(t *testing.T) {
	if testing.Short() {
		t.Skip("needs thousands of waiting requests")
	}
	const requests, activation = 2560, 500 * time.Millisecond
	const busyTime = requests / lookupclient.MaxConcurrentActivations * activation
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		w.memberWith("a", slowKind(activation))
		var retries atomic.Int64
		client := w.clientWith("client", func(config *lookupclient.Config) {
			config.Hooks.Retry = func(apiv1.Reason) { retries.Add(1) }
		})
		begin := time.Now()
		resolveAtRate(t, client, requests, time.Millisecond)
		if got := retries.Load(); got == 0 || got > 4*requests {
			t.Errorf("got %d retries, want 1 to %d", got, 4*requests)
		}
		if took, limit := time.Since(begin), busyTime*5/4; took > limit {
			t.Errorf("the backlog took %v, want at most %v", took, limit)
		}
	})
}

// A stream of new identities needs no hedges. They resume as soon as the leader is silent.
func TestOverload_NewIdentitiesAreNotHedged(t *testing.T) {
	bubbleWith(t, 3, withLongLease, func(t *testing.T, w *world) {
		w.memberWith("a", slowKind(80*time.Millisecond))
		var hedges atomic.Int64
		client := w.clientWith("client", func(config *lookupclient.Config) {
			config.Hooks.Hedge = func() { hedges.Add(1) }
		})
		resolveAtRate(t, client, 1000, 5*time.Millisecond)
		if got := hedges.Load(); got > 30 {
			t.Errorf("got %d hedges, want at most 30", got)
		}

		w.c.Network.Cut(w.c.Leader(nil).Host, "client", true)
		begin := time.Now()
		must(client.Resolve(t.Context(), cart(1)))(t)
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("a settled identity took %v, want at most 100ms", took)
		}
	})
}

// The time that a call has spent on a pipeline counts towards the probe of its server.
func TestOverload_StreakDoesNotDelayFailover(t *testing.T) {
	bubbleWith(t, 3, withLongLease, func(t *testing.T, w *world) {
		w.memberWith("a", slowKind(200*time.Millisecond))
		client := w.clientWith("client", func(config *lookupclient.Config) { config.HedgeAfter = -1 })
		leader := w.c.Leader(nil)
		var cutAt atomic.Pointer[time.Time]
		time.AfterFunc(time.Second, func() {
			cutAt.Store(new(time.Now()))
			w.c.Network.Isolate(leader.Host, true, "client")
		})
		resolveAtRate(t, client, 198, 5*time.Millisecond)

		// The oldest call began 200 ms before the cut. Its probe starts after 1 s, and fails after another.
		if took, limit := time.Since(*cutAt.Load()), 1900*time.Millisecond; took > limit {
			t.Errorf("the calls ended %v after the cut, want at most %v", took, limit)
		}
	})
}

func TestOverload_LimitedAttemptsSkipTheBudget(t *testing.T) {
	if testing.Short() {
		t.Skip("needs thousands of waiting requests")
	}
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		w.memberWith("a", slowKind(time.Second))
		client := w.clientWith("client", func(config *lookupclient.Config) { config.Attempts = 3 })
		var failed, late atomic.Int64
		var callers sync.WaitGroup
		for _, id := range carts(2500) {
			time.Sleep(2 * time.Millisecond)
			callers.Go(func() {
				begin := time.Now()
				if _, err := client.Resolve(t.Context(), id); err == nil {
					return
				}
				failed.Add(1)
				if time.Since(begin) > 3*time.Second {
					late.Add(1)
				}
			})
		}
		callers.Wait()
		if failed.Load() == 0 || late.Load() > 0 {
			t.Errorf("got %d errors, %d of them after 3s; want some, and none so late", failed.Load(), late.Load())
		}
	})
}
