package integration_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// The rule: a limit is on by default wherever stopping a key loses nothing.

const (
	defaultIdleTimeout    = 10 * time.Minute
	defaultHandlerTimeout = 5 * time.Minute
)

func newCounter() *lookupclient.State[int] {
	return counter(func(context.Context) error { return nil })
}

// defaultsCase is a kind with a State, and the only request of its only key.
type defaultsCase struct {
	change  func(*lookupclient.Kind) // runs after State.Kind; may be nil
	handler handlerFunc
	isEnded bool // by the default

	state *lookupclient.State[int] // nil for a new counter
}

// runDefaultsCases runs all cases on one member, because minutes of virtual time are costly. It calls
// check some time after each handler has returned, and returns the log.
func runDefaultsCases(t *testing.T, cases map[string]defaultsCase, wait time.Duration, check func(name string, a *lookupclient.Activation, handlerErr error)) string {
	var log lockedBuffer
	bubble(t, 1, func(t *testing.T, w *world) {
		client := w.clientWith("a", func(c *lookupclient.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		member := w.memberOf(client, "a", func(c *lookupclient.MemberConfig) {
			for name, tt := range cases {
				kind := cmp.Or(tt.state, newCounter()).Kind(lookupclient.Kind{})
				if tt.change != nil {
					tt.change(&kind)
				}
				c.Kinds[name] = kind
			}
		})
		var checks sync.WaitGroup
		for name, tt := range cases {
			checks.Go(func() {
				var activation *lookupclient.Activation
				err := client.Reach(t.Context(), placement.Identity{Kind: name, Key: "1"}, func(_ context.Context, p lookupclient.Placement) error {
					return member.Do(t.Context(), p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
						activation = a
						return tt.handler(ctx, a)
					})
				})
				time.Sleep(wait)
				check(name, activation, err)
			})
		}
		checks.Wait()
	})
	return log.String()
}

func withRun(k *lookupclient.Kind) {
	k.Run = func(a *lookupclient.Activation) { <-a.Stopping() }
}

func withDeactivate(k *lookupclient.Kind) {
	k.Deactivate = func(*lookupclient.Activation, lookupclient.Deactivation) {}
}

func withoutState(k *lookupclient.Kind) { *k = lookupclient.Kind{} }

func TestDefaults_IdleTimeout(t *testing.T) {
	written, keepsWritten := newCounter(), newCounter()
	keepsWritten.KeepWritten = true
	setValue := func(_ context.Context, a *lookupclient.Activation) error {
		a.Value = new(int)
		return nil
	}
	startTimer := func(_ context.Context, a *lookupclient.Activation) error {
		context.AfterFunc(a.Context(), func() {})
		return nil
	}
	awaitStop := func(_ context.Context, a *lookupclient.Activation) error {
		stopping := a.Stopping()
		go func() { <-stopping }()
		return nil
	}
	explicit := func(k *lookupclient.Kind) { k.IdleTimeout = defaultIdleTimeout }
	cases := map[string]defaultsCase{
		"stored":         {handler: noWork, isEnded: true},
		"written":        {state: written, handler: batching(written, addOne, new(int)), isEnded: true},
		"never":          {change: func(k *lookupclient.Kind) { k.IdleTimeout = lookupclient.Never }, handler: noWork},
		"max-resident":   {change: func(k *lookupclient.Kind) { k.MaxResident = 10 }, handler: noWork},
		"no-state":       {change: withoutState, handler: noWork},
		"run":            {change: withRun, handler: noWork},
		"deactivate":     {change: withDeactivate, handler: noWork},
		"keep-written":   {state: keepsWritten, handler: noWork},
		"value":          {handler: setValue},
		"timer":          {handler: startTimer},
		"stopping":       {handler: awaitStop},
		"explicit-value": {change: explicit, handler: inSequence(setValue, startTimer), isEnded: true},
	}
	log := runDefaultsCases(t, cases, defaultIdleTimeout+5*time.Second, func(name string, a *lookupclient.Activation, handlerErr error) {
		err := a.Do(context.Background(), noWork) // as a timer does that the member knows nothing of
		if isIdle := errors.Is(err, lookupclient.ErrIdle); handlerErr != nil || isIdle != cases[name].isEnded {
			t.Errorf("%s: got %v and then %v, want ErrIdle: %t", name, handlerErr, err, cases[name].isEnded)
		}
	})
	if got := strings.Count(log, "lookupclient.Never"); got != 2 {
		t.Errorf("got the log %q, want the remedy for both kinds whose work the default has dropped", log)
	}
}

// A timer may call Check, and end without an error of its own.
func TestDefaults_CheckAfterIdleTimeoutIsLogged(t *testing.T) {
	cases := map[string]defaultsCase{"stored": {handler: noWork}}
	log := runDefaultsCases(t, cases, defaultIdleTimeout+5*time.Second, func(_ string, a *lookupclient.Activation, _ error) {
		if err := a.Check(); !errors.Is(err, lookupclient.ErrIdle) {
			t.Errorf("got %v, want ErrIdle", err)
		}
	})
	if !strings.Contains(log, "lookupclient.Never") {
		t.Errorf("got the log %q, want the remedy", log)
	}
}

func TestDefaults_HandlerTimeout(t *testing.T) {
	slow := inSequence(working(defaultHandlerTimeout - time.Second))
	stuck := inSequence(working(defaultHandlerTimeout + time.Second))
	cases := map[string]defaultsCase{
		"stuck":      {handler: stuck, isEnded: true},
		"slow":       {handler: slow},
		"never":      {change: func(k *lookupclient.Kind) { k.HandlerTimeout = lookupclient.Never }, handler: stuck},
		"no-state":   {change: withoutState, handler: stuck},
		"run":        {change: withRun, handler: stuck},
		"deactivate": {change: withDeactivate, handler: stuck},
	}
	runDefaultsCases(t, cases, 0, func(name string, _ *lookupclient.Activation, err error) {
		var want error
		if cases[name].isEnded {
			want = lookupclient.ErrHandlerTimeout
		}
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	})
}

// The first call is for the alarm, and the second is the one on load.
func TestHandlerTimeout_LongAlarmIsNoCrash(t *testing.T) {
	const timeout, step = time.Second, 2 * time.Second
	s := newCounter()
	slowChange := func(n *int) error { time.Sleep(step); return addOne(n) }
	work := inSequence(working(step), batching(s, slowChange, new(int)), working(step))
	runAlarmLab(t, 1, func(l *alarmLab) {
		results := make(chan error, 10)
		alarm := func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
			results <- work(ctx, a)
			return time.Time{}, nil
		}
		l.join(map[string]lookupclient.Kind{"cart": s.Kind(lookupclient.Kind{Alarm: alarm, HandlerTimeout: timeout})})
		l.do("cart", "1", func(ctx context.Context, a *lookupclient.Activation) error { return a.WakeBy(ctx, time.Now()) })
		if err := <-results; err != nil {
			l.Fatalf("the alarm got %v, want it to finish", err)
		}
		l.do("cart", "1", stop)
		time.Sleep(time.Second)
		l.do("cart", "1", noWork)
		if err := <-results; err != nil {
			l.Errorf("the call on load got %v, want it to finish", err)
		}
	})
}
