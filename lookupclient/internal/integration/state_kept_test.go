package integration_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	writes "github.com/berth/berth/lookupclient/internal/outcome"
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

func TestState_KeepWritten(t *testing.T) {
	type tally struct{ Stored, unstored int }
	for keep, want := range map[bool]struct{ unstored, warnings int }{false: {0, 1}, true: {3, 0}} {
		s := &lookupclient.State[tally]{KeepWritten: keep}
		s.Claim = func(context.Context, placement.Identity, placement.Epoch) (tally, error) { return tally{}, nil }
		s.Write = func(ctx context.Context, _ placement.Identity, _ placement.Epoch, v tally) error {
			writes.RecordStored(ctx, v, tally{Stored: v.Stored})
			return nil
		}
		var got tally
		log := hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
			for range 3 {
				h.inTurn(func(ctx context.Context, a *lookupclient.Activation) {
					got, _ = s.Update(ctx, a, func(v *tally) error { v.Stored++; v.unstored++; return nil })
				})
			}
		})
		if got != (tally{3, want.unstored}) || strings.Count(log, "State.KeepWritten") != want.warnings {
			t.Errorf("KeepWritten %v: got %+v and the log %q, want %+v", keep, got, log, want)
		}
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
