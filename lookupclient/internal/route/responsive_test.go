package route

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// endedCluster reports every placement as ended.
type endedCluster struct{ Cluster }

func (endedCluster) Ended(_ context.Context, targets []Target) []Target { return targets }

func TestWaits_ResponsiveProcess(t *testing.T) {
	const usual = 3 * sweepInterval
	owner, other := &Target{Address: "a", Incarnation: 7}, &Target{Address: "b", Incarnation: 8}
	rejects := func(s *Waits) { s.OnRejection(owner) }
	handles := func(s *Waits) { s.OnResponse(owner) }
	for _, tt := range []struct {
		name            string
		stream, expired bool
		event           func(*Waits) // once a second
		until, abort    time.Duration
	}{
		{name: "rejects, then freezes", event: rejects, until: 5 * time.Second, abort: 5*time.Second + responsiveTime},
		{name: "expired and rejects", expired: true, event: rejects, until: time.Second, abort: time.Second + responsiveTime},
		{name: "expired and handles", expired: true, event: handles, until: time.Second, abort: time.Second + responsiveTime},
		{name: "the handler hangs", event: rejects, until: time.Minute, abort: usual + reprieveMax},
		{name: "handles other identities", event: handles, until: time.Minute, abort: usual},
		{name: "stream", stream: true, event: rejects, until: time.Minute, abort: usual},
		{name: "another process", event: func(s *Waits) { s.OnRejection(other) }, until: time.Minute, abort: usual},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				waits, call, start := &NewOwners(endedCluster{}).Waits, make(blockedCall), time.Now()
				w := &Wait{Target: owner, Call: call}
				waits.begin(w, !tt.stream)
				defer waits.End(w)
				if tt.expired {
					waits.OnExpired(owner.Incarnation)
				}
				for at := time.Duration(0); at <= tt.until; at += time.Second {
					time.AfterFunc(at, func() { tt.event(waits) })
				}
				<-call
				if got := time.Since(start); got != tt.abort {
					t.Errorf("aborted at %v, want %v", got, tt.abort)
				}
			})
		})
	}
}
