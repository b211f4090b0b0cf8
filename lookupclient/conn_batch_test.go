package lookupclient_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// batchingWorld runs f with a cluster that is 1 ms away, a member, 100 placements, and a client
// whose calls are counted by method.
func batchingWorld(t *testing.T, f func(t *testing.T, w *world, c *lookupclient.Client, calls func(method string) int64)) {
	batchingWorldWith(t, nil, nil, f)
}

// batchingWorldWith is like batchingWorld, but can modify the configs of the servers and the
// client.
func batchingWorldWith(
	t *testing.T, servers func(*raftnode.Config), client func(*lookupclient.Config), f func(t *testing.T, w *world, c *lookupclient.Client, calls func(method string) int64),
) {
	bubbleWith(t, 3, servers, func(t *testing.T, w *world) {
		w.member("m", nil)
		var singles, batches atomic.Int64
		c := w.clientWith("client", func(c *lookupclient.Config) {
			c.Hooks.Call = func(x lookupclient.Call) {
				switch x.Method {
				case apiv1.Placements_Lookup_FullMethodName:
					singles.Add(1)
				case apiv1.Placements_BatchLookup_FullMethodName:
					batches.Add(1)
				}
			}
			if client != nil {
				client(c)
			}
		})
		for _, s := range w.c.Servers {
			w.c.Network.Delay("client", s.Host, time.Millisecond)
		}
		if _, err := c.PlaceAll(context.Background(), carts(100)); err != nil {
			t.Fatal(err)
		}
		for n := range 300 { // until every server is connected and has a read lease
			lookup(t, c, cart(n%100))
			time.Sleep(10 * time.Millisecond)
		}
		singles.Store(0)
		batches.Store(0)
		f(t, w, c, func(method string) int64 {
			return map[string]*atomic.Int64{"Lookup": &singles, "BatchLookup": &batches}[method].Load()
		})
	})
}

func TestBatching_ManyAtOnce_GoTogether(t *testing.T) {
	batchingWorld(t, func(t *testing.T, _ *world, c *lookupclient.Client, calls func(string) int64) {
		var tasks sync.WaitGroup
		begin := time.Now()
		for n := range 5000 {
			tasks.Go(func() {
				if p, err := c.Lookup(t.Context(), cart(n%100)); err != nil || p.Identity != cart(n%100) || p.Member != "m" || p.Level != lookupclient.Leased || p.Epoch == 0 {
					t.Errorf("%v: %+v, %v", cart(n%100), p, err)
				}
			})
		}
		tasks.Wait()
		if took := time.Since(begin); took > 10*time.Millisecond {
			t.Errorf("5,000 lookups took %v", took)
		}
		if alone, together := calls("Lookup"), calls("BatchLookup"); alone > 10 || together > 10 {
			t.Errorf("5,000 lookups were %d calls alone and %d for several", alone, together)
		}
	})
}

// With one or two callers, each lookup is sent immediately in its own call.
func TestBatching_FewCallers_GoAlone(t *testing.T) {
	batchingWorld(t, func(t *testing.T, _ *world, c *lookupclient.Client, calls func(string) int64) {
		var tasks sync.WaitGroup
		for range 2 {
			tasks.Go(func() {
				for n := range 50 {
					lookup(t, c, cart(n))
				}
			})
		}
		tasks.Wait()
		if alone, together := calls("Lookup"), calls("BatchLookup"); alone != 100 || together != 0 {
			t.Errorf("100 lookups were %d calls alone and %d for several", alone, together)
		}
	})
}

// Two slow calls in flight force other lookups into batches. A single further caller pays the batch
// delay only once.
func TestBatching_TwoWait_ThirdIsAsFast(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		ready := make(chan struct{})
		w.member("slow", func(c *lookupclient.MemberConfig) {
			c.Kinds = map[string]lookupclient.Kind{"slow": {Activate: func(context.Context, *lookupclient.Activation) error { <-ready; return nil }, Run: w.run("slow")}}
		})
		var tasks sync.WaitGroup
		for n := range 2 {
			id := placement.Identity{Kind: "slow", Key: fmt.Sprint(n)}
			tasks.Go(func() {
				if _, _, err := w.client("placer").Place(t.Context(), id); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(100 * time.Millisecond)
			tasks.Go(func() { lookup(t, c, id) })
		}
		time.Sleep(100 * time.Millisecond)
		slower := 0
		for n := range 50 {
			begin := time.Now()
			if lookup(t, c, cart(n)); time.Since(begin) > 1200*time.Microsecond {
				slower++
			}
		}
		if close(ready); slower > 10 {
			t.Errorf("%d of 50 lookups took longer than a server is away", slower)
		}
		tasks.Wait()
	})
}

// A lookup without a deadline takes at most Config.Timeout in total, however long the hedging delay
// of its batch is.
func TestBatching_NobodyAnswers_TimeoutIsKept(t *testing.T) {
	patient := func(c *lookupclient.Config) { c.HedgeAfter, c.Timeout = 10*time.Second, 5*time.Second }
	batchingWorldWith(t, nil, patient, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		for _, s := range w.c.Servers {
			w.c.Network.Cut(s.Host, "client", true)
		}
		var tasks sync.WaitGroup
		begin := time.Now()
		for n := range 5 {
			tasks.Go(func() {
				_, err := c.Lookup(context.Background(), cart(n))
				if took := time.Since(begin); !errors.Is(err, lookupclient.ErrUnavailable) || took > 5100*time.Millisecond {
					t.Errorf("%v after %v", err, took)
				}
			})
		}
		tasks.Wait()
	})
}

// If a server must contact distant peers before it responds, the batch timeout grows to allow for
// that.
func TestBatching_AnswersTakeLong_AreWaitedFor(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	everyTime := func(c *raftnode.Config) { c.NoReadLeases = true }
	batchingWorldWith(t, everyTime, nil, func(t *testing.T, w *world, c *lookupclient.Client, calls func(string) int64) {
		for _, a := range w.c.Servers {
			for _, b := range w.c.Servers {
				if a != b {
					w.c.Network.Delay(a.Host, b.Host, 40*time.Millisecond)
				}
			}
		}
		time.Sleep(10 * time.Second)
		var tasks sync.WaitGroup
		for n := range 20 {
			tasks.Go(func() {
				for range 100 {
					lookup(t, c, cart(n))
				}
			})
		}
		tasks.Wait()
		// About a fifth are unbatched, depending on the scheduler. If batches timed out, nearly all
		// would be.
		if alone, together := calls("Lookup"), calls("BatchLookup"); alone > 1000 {
			t.Errorf("2,000 lookups were %d calls alone and %d for several", alone, together)
		}
	})
}

// An oversized key fails only its own lookup, and the others are still batched.
func TestBatching_KeyIsFarTooLong_OthersGoTogether(t *testing.T) {
	batchingWorld(t, func(t *testing.T, _ *world, c *lookupclient.Client, calls func(string) int64) {
		long := placement.Identity{Kind: "cart", Key: strings.Repeat("x", 5<<20)}
		var tasks sync.WaitGroup
		for n := range 1000 {
			tasks.Go(func() {
				if n != 500 {
					lookup(t, c, cart(n%100))
				} else if _, err := c.Lookup(t.Context(), long); err == nil {
					t.Error("a key of 5 MB was looked up")
				}
			})
		}
		tasks.Wait()
		if alone := calls("Lookup"); alone > 10 {
			t.Errorf("%d lookups went alone", alone)
		}
	})
}

// A batch inherits the sampling decision of its first lookup. Sampled lookups are not batched, so
// no batch is traced.
func TestBatching_CallersAreNotSampled_NothingIsTraced(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	traced := func(c *lookupclient.Config) {
		c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	}
	batchingWorldWith(t, nil, traced, func(t *testing.T, _ *world, c *lookupclient.Client, calls func(string) int64) {
		spans.Reset()
		unsampled := oteltrace.NewSpanContext(oteltrace.SpanContextConfig{TraceID: oteltrace.TraceID{1}, SpanID: oteltrace.SpanID{1}})
		var tasks sync.WaitGroup
		for n := range 1000 {
			tasks.Go(func() {
				if _, err := c.Lookup(oteltrace.ContextWithSpanContext(t.Context(), unsampled), cart(n%100)); err != nil {
					t.Error(err)
				}
			})
		}
		tasks.Wait()
		if n := len(spans.Ended()); n > 0 || calls("BatchLookup") == 0 {
			t.Errorf("%d spans, of %d batches and %d lookups alone", n, calls("BatchLookup"), calls("Lookup"))
		}
	})
}

// Lookups are batched if the application is traced but the client is not.
func TestBatching_ProgramIsTraced_ClientIsNot_GoTogether(t *testing.T) {
	batchingWorld(t, func(t *testing.T, _ *world, c *lookupclient.Client, calls func(string) int64) {
		ctx, span := sdktrace.NewTracerProvider().Tracer("program").Start(t.Context(), "request")
		defer span.End()
		var tasks sync.WaitGroup
		for n := range 1000 {
			tasks.Go(func() {
				if _, err := c.Lookup(ctx, cart(n%100)); err != nil {
					t.Error(err)
				}
			})
		}
		tasks.Wait()
		if alone := calls("Lookup"); alone > 10 {
			t.Errorf("%d of 1,000 lookups went alone", alone)
		}
	})
}

// An identity that is unsettled, not placed or invalid delays or fails only its own lookup.
func TestBatching_SomeAreNotSettled_OthersDoNotWait(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		ready := make(chan struct{})
		w.member("slow", func(c *lookupclient.MemberConfig) {
			c.Kinds = map[string]lookupclient.Kind{"slow": {Activate: func(context.Context, *lookupclient.Activation) error { <-ready; return nil }, Run: w.run("slow")}}
		})
		var tasks sync.WaitGroup
		tasks.Go(func() {
			if _, _, err := w.client("placer").Place(t.Context(), placement.Identity{Kind: "slow", Key: "1"}); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(100 * time.Millisecond)
		begin := time.Now()
		for n := range 200 {
			tasks.Go(func() {
				id, want, least, most := cart(n%100), error(nil), time.Duration(0), 5*time.Millisecond
				switch {
				case n%20 == 7: // it is still being activated
					id, least, most = placement.Identity{Kind: "slow", Key: "1"}, time.Second, 3*time.Second
				case n%20 == 8:
					id, want, most = cart(1000+n), lookupclient.ErrNotPlaced, 20*time.Millisecond
				case n%20 == 9:
					id, want, most = placement.Identity{Kind: "no kind", Key: "1"}, lookupclient.ErrInvalid, 20*time.Millisecond
				case n%20 == 10:
					id, want, most = placement.Identity{Kind: "cart", Key: "\xff"}, lookupclient.ErrInvalid, 20*time.Millisecond
				}
				p, err := c.Lookup(t.Context(), id)
				if took := time.Since(begin); !errors.Is(err, want) || err == nil && p.Identity != id || took < least || took > most {
					t.Errorf("%v: %+v, %v, after %v", id, p, err, took)
				}
			})
		}
		time.Sleep(time.Second)
		close(ready)
		tasks.Wait()
	})
}

// A lookup is canceled only by its own context. The error is the same with and without batching.
func TestBatching_ContextEnds_OnlyItsOwn(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		for _, s := range w.c.Servers {
			w.c.Network.Delay("client", s.Host, 20*time.Millisecond)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var tasks sync.WaitGroup
		begin := time.Now()
		for n := range 100 {
			tasks.Go(func() {
				if n%2 == 0 {
					lookup(t, c, cart(n))
					return
				}
				_, err := c.Lookup(ctx, cart(n))
				if took := time.Since(begin); !errors.Is(err, context.Canceled) || !errors.Is(err, lookupclient.ErrUnavailable) || took > 10*time.Millisecond {
					t.Errorf("%v after %v", err, took)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
		cancel()
		tasks.Wait()
	})
}

func TestBatching_Closed_AllEnd(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		for _, s := range w.c.Servers {
			w.c.Network.Delay("client", s.Host, 20*time.Millisecond)
		}
		var tasks sync.WaitGroup
		begin := time.Now()
		for n := range 100 {
			tasks.Go(func() {
				_, err := c.Lookup(t.Context(), cart(n))
				if took := time.Since(begin); !errors.Is(err, lookupclient.ErrClosed) || took > 10*time.Millisecond {
					t.Errorf("%v after %v", err, took)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
		_ = c.Close()
		tasks.Wait()
	})
}

// During an election, while the chosen server is partitioned, batched lookups finish as quickly as
// unbatched ones.
func TestBatching_LeaderVanishes_LookupsGoOn(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	batchingWorld(t, func(t *testing.T, w *world, c *lookupclient.Client, _ func(string) int64) {
		over := time.Now().Add(5 * time.Second)
		var mu sync.Mutex
		longest, count := time.Duration(0), 0
		var tasks sync.WaitGroup
		for n := range 50 {
			tasks.Go(func() {
				for time.Now().Before(over) {
					begin := time.Now()
					if _, err := c.Lookup(t.Context(), cart(n)); err != nil {
						t.Error(fmt.Errorf("%v: %w", cart(n), err))
						return
					}
					mu.Lock()
					longest, count = max(longest, time.Since(begin)), count+1
					mu.Unlock()
				}
			})
		}
		time.Sleep(time.Second)
		w.c.Leader(nil).Isolate(true)
		tasks.Wait()
		if t.Logf("%d lookups, the longest took %v", count, longest); longest > 300*time.Millisecond || count < 10_000 {
			t.Error("a lookup was held up, or too few were made")
		}
	})
}

// Hooks run on a caller's goroutine, so the application can recover from their panics, as an HTTP
// server does.
func TestBatching_HookPanics_CallerMayRecover(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, _ *lookupclient.Client, _ func(string) int64) {
		c := w.clientWith("other", func(c *lookupclient.Config) {
			c.Hooks.Call = func(x lookupclient.Call) {
				if x.Method == apiv1.Placements_BatchLookup_FullMethodName {
					panic("a hook")
				}
			}
		})
		lookup(t, c, cart(0))
		var tasks sync.WaitGroup
		var caught, answered atomic.Int64
		for n := range 100 {
			tasks.Go(func() {
				defer func() {
					if recover() != nil {
						caught.Add(1)
					}
				}()
				lookup(t, c, cart(n))
				answered.Add(1)
			})
		}
		tasks.Wait()
		if caught.Load() == 0 || answered.Load() < 90 || caught.Load()+answered.Load() != 100 {
			t.Errorf("of 100 lookups %d were answered, and %d had the hook's panic", answered.Load(), caught.Load())
		}
	})
}

// No hook runs after all calls have returned, even if the callers gave up or a hook closed the
// client.
func TestBatching_CallsHaveReturned_HooksAreSilent(t *testing.T) {
	batchingWorld(t, func(t *testing.T, w *world, _ *lookupclient.Client, _ func(string) int64) {
		for _, byHook := range []bool{false, true} {
			var over atomic.Bool
			var c *lookupclient.Client
			c = w.clientWith("other", func(config *lookupclient.Config) {
				config.Hooks.Call = func(x lookupclient.Call) {
					if over.Load() {
						t.Errorf("told of %+v", x)
					}
					if byHook && x.Method == apiv1.Placements_BatchLookup_FullMethodName {
						_ = c.Close()
					}
				}
			})
			lookup(t, c, cart(0))
			for _, s := range w.c.Servers {
				w.c.Network.Delay("other", s.Host, 20*time.Millisecond)
			}
			ctx, cancel := context.WithCancel(t.Context())
			var tasks sync.WaitGroup
			for n := range 100 {
				tasks.Go(func() { _, _ = c.Lookup(ctx, cart(n)) })
			}
			if time.Sleep(10 * time.Millisecond); !byHook {
				cancel()
			}
			tasks.Wait()
			over.Store(true)
			time.Sleep(time.Second)
			cancel()
		}
	})
}
