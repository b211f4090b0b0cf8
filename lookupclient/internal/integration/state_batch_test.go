package integration_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

var errSoldOut = errors.New("sold out")

func addOne(n *int) error  { *n++; return nil }
func soldOut(n *int) error { *n = -1; return errSoldOut }

// queueUp runs handlers of cart 1 in order. All are waiting when the first gets its turn.
func (h *cartHost) queueUp(handlers ...func(context.Context, *lookupclient.Activation) error) []error {
	epoch := h.place(1)
	errs := make([]error, len(handlers))
	var requests sync.WaitGroup
	h.inTurn(func(context.Context, *lookupclient.Activation) {
		for i, handler := range handlers {
			requests.Go(func() { errs[i] = h.Do(h.t.Context(), cart(1), epoch, handler) })
			time.Sleep(time.Microsecond)
		}
	})
	requests.Wait()
	return errs
}

func batching[T any](s *lookupclient.State[T], change func(*T) error, result *T) func(context.Context, *lookupclient.Activation) error {
	return func(ctx context.Context, a *lookupclient.Activation) (err error) {
		*result, err = s.Batch(ctx, a, change)
		return err
	}
}

func describeOutcome(n int, err error) string {
	switch {
	case errors.As(err, new(*lookupclient.PanicError)):
		return "panic"
	case errors.Is(err, lookupclient.ErrOutcomeUnknown):
		return "unknown"
	case errors.Is(err, errSoldOut):
		return "sold-out"
	case errors.Is(err, lookupclient.ErrNotWritten):
		return "not-written"
	case err != nil:
		return err.Error()
	}
	return fmt.Sprint(n)
}

func TestBatch_Outcomes(t *testing.T) {
	type changes = []func(*int) error
	succeeds := func() error { return nil }
	mixed := changes{soldOut, addOne, soldOut, addOne}
	for name, tt := range map[string]struct {
		changes changes
		write   func() error
		want    string
		writes  int
	}{
		"success":         {mixed, succeeds, "[sold-out 1 sold-out 2]", 1},
		"all fail":        {changes{soldOut, soldOut}, succeeds, "[sold-out sold-out]", 0},
		"rejected write":  {mixed, func() error { return lookupclient.ErrNotWritten }, "[sold-out not-written not-written not-written]", 1},
		"lost response":   {mixed, func() error { return errors.New("reset") }, "[sold-out unknown not-written unknown]", 1},
		"Write panics":    {changes{addOne, soldOut, addOne}, func() error { panic("driver") }, "[panic not-written unknown]", 1},
		"a change panics": {changes{addOne, func(*int) error { panic("bug") }, addOne}, succeeds, "[1 panic 2]", 1},
		"a change exits":  {changes{addOne, addOne, func(*int) error { runtime.Goexit(); return nil }, addOne}, succeeds, "[0 not-written not-written 1]", 1},
	} {
		t.Run(name, func(t *testing.T) {
			writes := 0
			s := counter(func(context.Context) error { writes++; return tt.write() })
			hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
				results := make([]int, len(tt.changes))
				var handlers []func(context.Context, *lookupclient.Activation) error
				for i, change := range tt.changes {
					handlers = append(handlers, batching(s, change, &results[i]))
				}
				var got []string
				for i, err := range h.queueUp(handlers...) {
					got = append(got, describeOutcome(results[i], err))
				}
				if fmt.Sprint(got) != tt.want || writes != tt.writes {
					t.Errorf("got %v after %d writes, want %s after %d", got, writes, tt.want, tt.writes)
				}
			})
		})
	}
}

func TestBatch_StopFinishesBegunCalls(t *testing.T) {
	s := counter(func(ctx context.Context) error { return ctx.Err() })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		add := batching(s, addOne, new(int))
		canceled := func(ctx context.Context, a *lookupclient.Activation) error {
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			return add(ctx, a)
		}
		errs := h.queueUp(canceled, add, stop, add)
		if errors.Join(errs[:3]...) != nil || !errors.Is(errs[3], lookupclient.ErrGone) {
			t.Errorf("got %v, want ErrGone only for the last", errs)
		}
		h.wantCount(s, 2)
	})
}

func TestBatch_LostLease(t *testing.T) {
	s := counter(func(context.Context) error { t.Error("it has written without a lease"); return nil })
	runAlarmLab(t, 1, func(l *alarmLab) {
		l.join(map[string]lookupclient.Kind{"cart": s.Kind(lookupclient.Kind{})})
		h := &cartHost{Member: l.member, t: l.T, client: l.cluster.Client()}
		add := batching(s, addOne, new(int))
		errs := h.queueUp(add, add, func(ctx context.Context, _ *lookupclient.Activation) error {
			l.cluster.CutMember("m")
			defer l.cluster.Heal()
			return untilCanceled(ctx)
		})
		for _, err := range errs[:2] {
			if !errors.Is(err, lookupclient.ErrLeaseLost) || errors.Is(err, lookupclient.ErrGone) {
				t.Errorf("got %v, want ErrLeaseLost, and no ErrGone", err)
			}
		}
	})
}

func TestBatch_OutsideATurn(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	add := batching(s, addOne, new(int))
	wantInvalid := func(when string, err error) {
		if !errors.Is(err, lookupclient.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", when, err)
		}
	}
	save := func(a *lookupclient.Activation, d lookupclient.Deactivation) { _ = add(d.Context(), a) }
	hostCarts(t, s.Kind(lookupclient.Kind{Deactivate: save}), func(t *testing.T, h *cartHost) {
		var activation *lookupclient.Activation
		left := make(chan error, 1)
		h.queueUp(func(ctx context.Context, a *lookupclient.Activation) error {
			activation = a
			go func() { _, err := s.Batch(ctx, a, addOne); left <- err }()
			time.Sleep(time.Millisecond)
			return nil
		}, func(ctx context.Context, a *lookupclient.Activation) error {
			wantInvalid("after its handler has returned", <-left)
			_, err := s.Batch(ctx, a, func(*int) error { return add(ctx, a) })
			wantInvalid("inside a change", err)
			return add(context.Background(), a)
		})
		wantInvalid("without a handler", add(t.Context(), activation))
		activation.Stop()
		h.wantCount(s, 2)
	})
}

func TestBatch_LimitsItsCopies(t *testing.T) {
	var written []byte
	s := &lookupclient.State[[]byte]{
		Claim: func(context.Context, placement.Identity, placement.Epoch) ([]byte, error) {
			return make([]byte, 8<<20), nil
		},
		Write: func(_ context.Context, _ placement.Identity, _ placement.Epoch, v []byte) error {
			written = append(written, v[0])
			return nil
		},
	}
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		add := batching(s, func(v *[]byte) error { (*v)[0]++; return nil }, new([]byte))
		err := errors.Join(h.queueUp(add, add, add, add, add, add)...)
		if want := []byte{4, 6}; err != nil || !slices.Equal(written, want) {
			t.Errorf("got the writes %v and %v, want %v", written, err, want)
		}
	})
}

func TestBatch_QueueTimeout(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{QueueTimeout: time.Second}), func(t *testing.T, h *cartHost) {
		slow := batching(s, func(n *int) error { time.Sleep(600 * time.Millisecond); return addOne(n) }, new(int))
		if errs := h.queueUp(slow, slow, slow); !errors.Is(errs[2], lookupclient.ErrNotWritten) {
			t.Errorf("got %v, want ErrNotWritten for the last", errs)
		}
		h.wantCount(s, 2)
	})
}

// The value 1 is a deadline that is due, and the alarm makes it 2.
func TestBatch_LosesNoDeadline(t *testing.T) {
	run := func(name string, test func(h *cartHost, s *lookupclient.State[int])) {
		t.Run(name, func(t *testing.T) {
			s := counter(func(context.Context) error { return nil })
			alarm := func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
				_, err := s.Update(ctx, a, func(n *int) error { *n = min(*n*2, 2); return nil })
				return time.Time{}, err
			}
			runAlarmLab(t, 1, func(l *alarmLab) {
				l.join(map[string]lookupclient.Kind{"cart": s.Kind(lookupclient.Kind{Alarm: alarm})})
				h := &cartHost{Member: l.member, t: l.T, client: l.cluster.Client()}
				test(h, s)
				time.Sleep(5 * time.Second)
				h.wantCount(s, 2)
			})
		})
	}
	run("WakeBy before Batch", func(h *cartHost, s *lookupclient.State[int]) {
		h.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
			_ = a.WakeBy(ctx, time.Now())
			time.Sleep(time.Second) // the alarm queues
			_, _ = s.Batch(ctx, a, addOne)
		})
	})
	run("EndAlarm after Batch", func(h *cartHost, s *lookupclient.State[int]) {
		h.queueUp(func(ctx context.Context, a *lookupclient.Activation) error {
			_, _ = s.Batch(ctx, a, func(n *int) error { *n = 0; return nil })
			return a.EndAlarm(ctx)
		}, func(ctx context.Context, a *lookupclient.Activation) error {
			_, err := s.Batch(ctx, a, func(n *int) error { *n = 1; return a.WakeBy(ctx, time.Now().Add(time.Second)) })
			return err
		})
	})
}

// Cart 2 calls cart 1, whose next request calls cart 2.
func TestBatch_CreatesNoCycle(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		first, second := h.place(1), h.place(2)
		next := make(chan error, 1)
		callSecond := func(ctx context.Context, _ *lookupclient.Activation) error {
			return h.Do(ctx, cart(2), second, batching(s, addOne, new(int)))
		}
		err := h.Do(t.Context(), cart(2), second, func(ctx context.Context, _ *lookupclient.Activation) error {
			return h.Do(ctx, cart(1), first, func(ctx context.Context, a *lookupclient.Activation) error {
				go func() { next <- h.Do(t.Context(), cart(1), first, callSecond) }()
				time.Sleep(time.Millisecond)
				return batching(s, addOne, new(int))(ctx, a)
			})
		})
		if err := errors.Join(err, <-next); err != nil {
			t.Error(err)
		}
	})
}
