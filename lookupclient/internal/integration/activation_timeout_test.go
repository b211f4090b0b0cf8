package integration_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

type handlerFunc = func(context.Context, *lookupclient.Activation) error

func working(d time.Duration) handlerFunc {
	return func(context.Context, *lookupclient.Activation) error { time.Sleep(d); return nil }
}

// keepTurn makes the handler's calls of Batch write without waiting.
func keepTurn(ctx context.Context, a *lookupclient.Activation) error {
	_ = a.WakeBy(ctx, time.Now()) // it has this effect even without an Alarm
	return nil
}

// inSequence returns a handler that runs steps until one fails.
func inSequence(steps ...handlerFunc) handlerFunc {
	return func(ctx context.Context, a *lookupclient.Activation) error {
		for _, step := range steps {
			if err := step(ctx, a); err != nil {
				return err
			}
		}
		return context.Cause(ctx)
	}
}

func TestHandlerTimeout_StopsAsACrash(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	add := batching(s, addOne, new(int))
	hang := func(ctx context.Context, _ *lookupclient.Activation) error {
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
		return context.Cause(ctx)
	}
	hangInChange := func(ctx context.Context, a *lookupclient.Activation) error {
		_, err := s.Batch(ctx, a, func(*int) error { return hang(ctx, a) })
		return err
	}
	plain := lookupclient.Kind{HandlerTimeout: time.Second}
	for name, tt := range map[string]struct {
		kind     lookupclient.Kind
		handlers []handlerFunc
	}{
		"not serial":       {plain, []handlerFunc{noWork, hang}},
		"serial":           {s.Kind(plain), []handlerFunc{noWork, hang}},
		"during a stop":    {s.Kind(plain), []handlerFunc{noWork, inSequence(stop, hang)}},
		"after Batch":      {s.Kind(plain), []handlerFunc{add, inSequence(add, hang)}},
		"in a change":      {s.Kind(plain), []handlerFunc{inSequence(add), hangInChange}},
		"in the same turn": {s.Kind(plain), []handlerFunc{noWork, inSequence(keepTurn, working(time.Second/2), add, hang)}},
	} {
		t.Run(name, func(t *testing.T) {
			*s = *counter(func(context.Context) error { return nil }) // each cluster has its own epochs
			hostCarts(t, tt.kind, func(t *testing.T, h *cartHost) {
				h.place(1)
				begin := time.Now()
				errs := h.queueUp(tt.handlers...)
				took := time.Since(begin).Round(100 * time.Millisecond)
				if errs[0] != nil || !errors.Is(errs[1], lookupclient.ErrHandlerTimeout) || took != time.Second {
					t.Fatalf("got %v after %v, want ErrHandlerTimeout for the second after 1s", errs, took)
				}
				h.wantDeactivation(lookupclient.ErrHandlerTimeout, true)
				if h.deactivations()[0].MaySave {
					t.Error("Deactivate may save after a crash")
				}
			})
		})
	}
}

func TestHandlerTimeout_WaitsDoNotCount(t *testing.T) {
	const almost = 900 * time.Millisecond
	s := counter(func(context.Context) error { time.Sleep(3 * time.Second); return nil })
	hostCarts(t, s.Kind(lookupclient.Kind{HandlerTimeout: time.Second}), func(t *testing.T, h *cartHost) {
		slowChange := func(n *int) error { time.Sleep(almost); return addOne(n) }
		handler := inSequence(working(almost), batching(s, slowChange, new(int)), working(almost))
		errs := h.queueUp(handler, handler, handler)
		errs = append(errs, h.Subscribe(t.Context(), cart(1), 0, inSequence(working(5*time.Second))))
		if err := errors.Join(errs...); err != nil || len(h.deactivations()) != 0 {
			t.Errorf("got %v and the deactivations %v, want neither", err, h.deactivations())
		}
	})
}

func TestHandlerTimeout_AbandonsAStuckHandler(t *testing.T) {
	s := counter(func(context.Context) error { return nil })
	log := hostLogged(t, s.Kind(lookupclient.Kind{HandlerTimeout: time.Second}), func(h *cartHost) {
		h.place(1)
		stuck := h.hold(1)
		defer stuck.finish()
		time.Sleep(time.Minute)
		if _, err := s.Update(stuck.ctx, stuck.activation, addOne); err == nil {
			t.Error("an abandoned handler has written")
		}
		h.wantCount(s, 0)
	})
	if want := `"handler timed out" kind=cart identity=cart/1`; strings.Count(log, want) != 1 {
		t.Errorf("got the log %q, want %q once", log, want)
	}
}

func TestHandlerTimeout_MaxQueuedLimitsOnlySerialKinds(t *testing.T) {
	for _, serial := range []bool{true, false} {
		hostCarts(t, lookupclient.Kind{Serial: serial, MaxQueued: 3, HandlerTimeout: time.Second}, func(t *testing.T, h *cartHost) {
			h.place(1)
			stuck := h.hold(1)
			time.Sleep(2 * time.Second)
			results := make(chan error, 5)
			for range cap(results) {
				go func() { results <- h.Do(t.Context(), cart(1), 0, noWork) }()
			}
			expect := func(n int, want error) {
				t.Helper()
				time.Sleep(time.Second)
				if len(results) != n {
					t.Errorf("got %d results, want %d", len(results), n)
				}
				for range len(results) {
					if err := <-results; !errors.Is(err, want) {
						t.Errorf("got %v, want %v", err, want)
					}
				}
			}
			if !serial {
				expect(5, lookupclient.ErrGone) // which routers retry
				stuck.finish()
				return
			}
			expect(2, lookupclient.ErrBusy)
			stuck.finish()
			expect(3, lookupclient.ErrGone)
		})
	}
}

// The first call is the one on load, and the second is the cluster's retry.
func TestHandlerTimeout_Alarms(t *testing.T) {
	causes := make(chan error, 2)
	s := counter(func(context.Context) error { return nil })
	alarm := func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
		if len(causes) < cap(causes) {
			<-a.Stopping() // it ignores AlarmTimeout
			causes <- a.Do(context.Background(), noWork)
		}
		return time.Time{}, ctx.Err()
	}
	runAlarmLab(t, 1, func(l *alarmLab) {
		kind := lookupclient.Kind{Alarm: alarm, HandlerTimeout: time.Second, AlarmTimeout: time.Second, StopTimeout: time.Second}
		l.join(map[string]lookupclient.Kind{"cart": s.Kind(kind)})
		h := &cartHost{Member: l.member, t: l.T, client: l.cluster.Client()}
		l.do("cart", "1", inSequence(batching(s, addOne, new(int)), stop))
		time.Sleep(time.Second)
		h.place(1)
		time.Sleep(30 * time.Second)
		if len(causes) != 2 {
			l.Fatalf("got %d stuck calls, want 2", len(causes))
		}
		for range 2 {
			if err := <-causes; !errors.Is(err, lookupclient.ErrHandlerTimeout) {
				l.Errorf("got %v, want ErrHandlerTimeout", err)
			}
		}
		h.wantCount(s, 1)
	})
}

func TestBusyIdentity_IsLogged(t *testing.T) {
	kind := lookupclient.Kind{Serial: true, QueueTimeout: 2 * time.Second, MaxQueued: 20}
	behindATurn := func(age, disconnectAfter time.Duration) func(*cartHost) {
		return func(h *cartHost) {
			h.place(2)
			defer h.hold(2).finish()
			time.Sleep(age)
			for range 3 {
				ctx, cancel := context.WithCancel(h.t.Context())
				time.AfterFunc(disconnectAfter, cancel)
				_ = h.Do(ctx, cart(2), 0, noWork)
			}
		}
	}
	burst := func(n int) func(*cartHost) {
		return func(h *cartHost) {
			h.inTurn(func(context.Context, *lookupclient.Activation) {})
			var requests sync.WaitGroup
			for range n {
				requests.Go(func() { _ = h.Do(h.t.Context(), cart(1), 0, working(300*time.Millisecond)) })
			}
			requests.Wait()
		}
	}
	for name, tt := range map[string]struct {
		run  func(*cartHost)
		want []string
	}{
		"stuck":                    {behindATurn(time.Minute, time.Hour), []string{"cart/2 turn_age=1m2s waiting=0"}},
		"stuck, and callers leave": {behindATurn(time.Minute, time.Millisecond), []string{"cart/2 turn_age=1m0.001s"}},
		"callers leave early":      {behindATurn(0, time.Millisecond), nil},
		"all are served":           {burst(5), nil},
		"hot":                      {burst(15), []string{"cart/1 turn_age=200ms"}},
		"full queue":               {burst(30), []string{"cart/1 turn_age=0s waiting=20"}},
		"hot does not hide stuck": {
			func(h *cartHost) { burst(15)(h); behindATurn(0, time.Hour)(h) },
			[]string{"cart/1 turn_age=200ms", "cart/2 turn_age=2s"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			log := hostLogged(t, kind, tt.run)
			if got := strings.Count(log, "identity is busy"); got != len(tt.want) {
				t.Errorf("got %d lines, want %d:\n%s", got, len(tt.want), log)
			}
			for _, want := range tt.want {
				if !strings.Contains(log, want) {
					t.Errorf("got the log %q, want %q in it", log, want)
				}
			}
		})
	}
}
