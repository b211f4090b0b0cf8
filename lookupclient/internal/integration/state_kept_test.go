package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// hostLogged runs f like hostCarts, and returns the member's log.
func hostLogged(t *testing.T, kind lookupclient.Kind, f func(h *cartHost)) string {
	var log lockedBuffer
	bubble(t, 1, func(t *testing.T, w *world) {
		f(&cartHost{Member: w.hostOn("a", &log, kind), t: t, w: w, client: w.client("client")})
	})
	return log.String()
}

type tally struct{ Stored, unstored int }

func TestState_NeedsEitherStoreOrFunctions(t *testing.T) {
	functions := counter(nil)
	store := struct{ lookupclient.Store[int] }{}
	bubble(t, 1, func(t *testing.T, w *world) {
		client := w.client("client")
		for name, s := range map[string]*lookupclient.State[int]{
			"Store and Claim": {Store: store, Claim: functions.Claim},
			"Store and Write": {Store: store, Write: functions.Write},
			"only Claim":      {Claim: functions.Claim},
			"only Write":      {Write: functions.Write},
		} {
			kinds := map[string]lookupclient.Kind{"cart": s.Kind(lookupclient.Kind{})}
			_, err := client.Join(t.Context(), lookupclient.MemberConfig{Name: "m", Address: "m:1", Kinds: kinds})
			if !errors.Is(err, lookupclient.ErrInvalid) {
				t.Errorf("%s: got %v, want ErrInvalid", name, err)
			}
		}
	})
}

func TestState_KeepWritten(t *testing.T) {
	s := &lookupclient.State[tally]{Store: &jsonStore[tally]{}, KeepWritten: true}
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		var got tally
		for range 3 {
			h.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
				got, _ = s.Update(ctx, a, func(v *tally) error { v.Stored++; v.unstored++; return nil })
			})
		}
		if want := (tally{3, 3}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

type hooked struct {
	Stored int
	hook   func() `json:"-"`
	other  any    `json:"-"`
}

func TestState_ValueWithFunction(t *testing.T) {
	for name, tt := range map[string]struct {
		written  hooked
		prepare  func(placement.Identity, *hooked)
		wantKept bool
	}{
		"in a field":      {written: hooked{hook: func() {}, other: 1}, wantKept: true},
		"in an interface": {written: hooked{other: func() {}}, wantKept: true},
		"none":            {written: hooked{other: 1}},
		"with Prepare":    {written: hooked{hook: func() {}, other: 1}, prepare: func(placement.Identity, *hooked) {}},
	} {
		s := &lookupclient.State[hooked]{Store: &jsonStore[hooked]{}, Prepare: tt.prepare}
		hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
			h.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
				got, err := s.Update(ctx, a, func(v *hooked) error { *v = tt.written; return nil })
				if isKept := got.other != nil; err != nil || isKept != tt.wantKept {
					h.t.Errorf("%s: kept as written: %v (%v), want %v", name, isKept, err, tt.wantKept)
				}
			})
		})
	}
}

func TestState_AlarmOnLoad(t *testing.T) {
	for name, tt := range map[string]struct {
		off, stops              bool
		adds, want, wantWarning int
	}{
		"changes the value":     {adds: 1, want: 3, wantWarning: 1},
		"writes the same value": {want: 1},
		"stops the activation":  {stops: true, want: 1},
		"NoAlarmOnLoad":         {off: true, adds: 1, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := counter(func(context.Context) error { return nil })
			alarm := func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
				_, err := s.Update(ctx, a, func(n *int) error { *n += tt.adds; return nil })
				if tt.stops {
					a.Stop()
				}
				return time.Time{}, err
			}
			log := hostLogged(t, s.Kind(lookupclient.Kind{Alarm: alarm, NoAlarmOnLoad: tt.off}), func(h *cartHost) {
				h.inTurn(func(ctx context.Context, a *lookupclient.Activation) { _ = s.Set(ctx, a, 1) })
				for range 2 {
					h.inTurn(func(_ context.Context, a *lookupclient.Activation) { a.Stop() })
				}
				h.wantCount(s, tt.want)
			})
			if got := strings.Count(log, "Kind.NoAlarmOnLoad"); got != tt.wantWarning {
				t.Errorf("got %d warnings, want %d:\n%s", got, tt.wantWarning, log)
			}
		})
	}
}
