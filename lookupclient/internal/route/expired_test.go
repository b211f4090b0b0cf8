package route

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

// steadyCluster reports no placement as ended, so that the sweeps abort nothing.
type steadyCluster struct{ Cluster }

func (steadyCluster) Ended(context.Context, []Target) []Target { return nil }

// blockedCall is an operation that reports its abort.
type blockedCall chan struct{}

func (c blockedCall) Abort() { close(c) }

func TestWaits_OnExpired(t *testing.T) {
	const ms = time.Millisecond
	const expired, expiry, never = placement.Incarnation(7), 2000 * ms, 0
	for _, tt := range []struct {
		name                string
		owner               placement.Incarnation
		begin, lasts, abort time.Duration // of each of 100 operations; when the first is aborted
	}{
		{"stalled", expired, 0, time.Minute, expiry + expiredGrace},
		{"recent", expired, expiry - ms, time.Minute, expiry + 2*sweepInterval},
		{"after the expiry", expired, expiry + ms, time.Minute, expiry + 2*sweepInterval + expiredInterval},
		{"reads that make progress", expired, expiry - ms, sweepInterval - 7*ms, never},
		{"another incarnation", expired + 1, 0, time.Minute, never},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				waits, call, start := &NewOwners(steadyCluster{}).Waits, make(blockedCall), time.Now()
				time.AfterFunc(expiry, func() { waits.OnExpired(expired) })
				time.Sleep(tt.begin)
				w := &Wait{Target: &Target{Incarnation: tt.owner}, Call: call}
				var got time.Duration
				for i := 0; i < 100 && got == never; i++ {
					waits.Begin(w)
					select {
					case <-call:
						got = time.Since(start)
					case <-time.After(tt.lasts):
					}
					waits.End(w)
				}
				if got != tt.abort {
					t.Errorf("aborted at %v, want %v (0s is never)", got, tt.abort)
				}
			})
		})
	}
}
