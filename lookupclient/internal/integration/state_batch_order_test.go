package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
)

// calling returns a handler that runs another in cart n.
func (h *cartHost) calling(n int, handler handlerFunc) handlerFunc {
	epoch := h.place(n)
	return func(ctx context.Context, _ *lookupclient.Activation) error {
		return h.Do(ctx, cart(n), epoch, handler)
	}
}

// Each change adds one, so its result is its place in the order of the changes.
func TestBatch_HandlersContinueInOrder(t *testing.T) {
	seed := testseed.Get(t)
	s := counter(func(context.Context) error { time.Sleep(2 * time.Millisecond); return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		var called, published int // the turns guard them
		publish := func(ctx context.Context, a *lookupclient.Activation) error {
			time.Sleep(100 * time.Microsecond) // other requests arrive between those of a batch
			called++
			want := called
			got, err := s.Batch(ctx, a, addOne)
			published++
			if got != want || got != published {
				t.Errorf("call %d made change %d, and continued as number %d", want, got, published)
			}
			return err
		}
		read := func(_ context.Context, a *lookupclient.Activation) error {
			got, err := s.Get(a)
			if got != published {
				t.Errorf("a request saw %d changes, but only %d handlers have continued", got, published)
			}
			return err
		}
		direct := h.calling(1, publish)
		requests := []handlerFunc{
			direct, direct, direct,
			h.calling(1, read),
			h.calling(2, direct),
			h.calling(3, h.calling(1, inSequence(publish, publish))),
			h.calling(1, inSequence(publish, publish)),
			h.calling(1, inSequence(keepTurn, publish)),
			h.calling(1, inSequence(publish, keepTurn, publish)),
		}
		var callers sync.WaitGroup
		for i := range uint64(12) {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(seed, i))
				for n := 0; n < 100 && !t.Failed(); n++ {
					time.Sleep(time.Duration(random.IntN(5000)) * time.Microsecond)
					if err := requests[random.IntN(len(requests))](t.Context(), nil); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
	})
}

// About half of the callers share each write, while the others send their next requests.
func TestBatch_SharesWritesUnderLoad(t *testing.T) {
	const callers, rounds = 64, 50
	seed := testseed.Get(t)
	var writes atomic.Int64
	s := counter(func(context.Context) error { writes.Add(1); time.Sleep(2 * time.Millisecond); return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		work := working(10 * time.Microsecond)
		request := h.calling(1, inSequence(work, batching(s, addOne, new(int)), work))
		var load sync.WaitGroup
		for i := range uint64(callers) {
			load.Go(func() {
				random := rand.New(rand.NewPCG(seed, i))
				for range rounds {
					time.Sleep(time.Duration(random.IntN(1000)) * time.Microsecond)
					_ = request(t.Context(), nil) // the count shows a failure
				}
			})
		}
		load.Wait()
		h.wantCount(s, callers*rounds)
	})
	t.Logf("%d changes took %d writes", callers*rounds, writes.Load())
	if got, want := callers*rounds/writes.Load(), int64(callers*2/5); got < want {
		t.Errorf("got %d changes for each write, want at least %d", got, want)
	}
}

// A handler of cart 1 calls cart 2, which is calling cart 1. Another handler runs the batch.
func TestBatch_CyclesAreDetected(t *testing.T) {
	for name, tt := range map[string]struct {
		callsInChange bool
		cart2Batches  bool // its call has started, so only the other call can be rejected
	}{
		"a change calls a waiting caller":        {callsInChange: true},
		"a change calls the caller of its batch": {callsInChange: true, cart2Batches: true},
		"a handler calls the caller behind it":   {cart2Batches: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := counter(func(context.Context) error { return nil })
			hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
				add, callCart2 := batching(s, addOne, new(int)), h.calling(2, noWork)
				caller := inSequence(add, callCart2)
				if tt.callsInChange {
					caller = func(ctx context.Context, a *lookupclient.Activation) error {
						_, err := s.Batch(ctx, a, func(*int) error { return callCart2(ctx, a) })
						return err
					}
				}
				inCart2 := inSequence(working(100*time.Millisecond), h.calling(1, noWork))
				if tt.cart2Batches {
					inCart2 = inSequence(working(25*time.Millisecond), h.calling(1, add))
				}
				request, result := h.calling(2, inCart2), make(chan error)
				begin := time.Now()
				go func() { result <- request(t.Context(), nil) }()
				errs := append(h.queueUp(inSequence(working(50*time.Millisecond), add), caller), <-result)
				errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
				took := time.Since(begin)
				if len(errs) != 1 || !errors.Is(errs[0], lookupclient.ErrDeadlock) || took > time.Second {
					t.Errorf("got %v after %v, want one ErrDeadlock within 1s", errs, took)
				}
			})
		})
	}
}

func TestBatch_ChangeCallsItsOwnIdentity(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		h.queueUp(batching(s, addOne, new(int)), func(ctx context.Context, a *lookupclient.Activation) error {
			begin := time.Now()
			_, err := s.Batch(ctx, a, func(*int) error { return a.Do(ctx, noWork) })
			if took := time.Since(begin); !errors.Is(err, lookupclient.ErrDeadlock) || took != 0 {
				t.Errorf("got %v after %v, want ErrDeadlock immediately", err, took)
			}
			return nil
		})
	})
}

func TestBatch_StopTimeout(t *testing.T) {
	for name, tt := range map[string]struct {
		calls int           // of Batch, by each handler
		work  time.Duration // after each call
		want  error
	}{
		"each handler is in time":   {1, 700 * time.Millisecond, nil},
		"handlers call Batch again": {2, 700 * time.Millisecond, nil},
		"a handler is too slow":     {1, 2 * time.Second, lookupclient.ErrStopTimeout},
		"handlers loop":             {1000, 10 * time.Millisecond, lookupclient.ErrStopTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			s := counter(func(context.Context) error { return nil })
			hostCarts(t, s.Kind(lookupclient.Kind{StopTimeout: time.Second}), func(t *testing.T, h *cartHost) {
				steps := []handlerFunc{batching(s, addOne, new(int)), stop, working(tt.work)}
				handler := inSequence(slices.Repeat(steps, tt.calls)...)
				for i, err := range h.queueUp(slices.Repeat([]handlerFunc{handler}, 5)...) {
					if !errors.Is(err, tt.want) {
						t.Errorf("handler %d: got %v, want %v", i, err, tt.want)
					}
				}
			})
		})
	}
}
