package lookupclient

import (
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file implements MemberConfig.Linger.

// LingerMax is the maximum of [MemberConfig.Linger].
const LingerMax = 24 * time.Hour

// EndLinger ends the wait of [MemberConfig.Linger], so that Leave stops the remaining activations
// gracefully now. If Leave has not been called yet, it will not wait. EndLinger does not block.
func (m *Member) EndLinger() { m.endLinger.Store(true) }

// keptScanInterval is how often a lingering member searches for always-on activations. An identity
// can become always-on while it runs.
const keptScanInterval = 2 * time.Second

// linger is the first phase of a Leave, in which activations finish by themselves. The member's loop
// owns it.
type linger struct {
	leave *leaveOp
	until time.Time
	// stopBy is the latest time at which the last stop must begin for Leave to meet the deadline of
	// its context. It is zero without a deadline.
	stopBy    time.Time
	nextScan  time.Time // for always-on activations
	requested time.Time // when Cordon was first sent on stream
	stream    *leaderdial.Stream
	cordoned  bool // the cluster has acknowledged Cordon
	warned    bool
}

func newLinger(x *leaveOp, limit time.Duration, kinds map[string]*hostedKind) *linger {
	now := time.Now()
	g := &linger{leave: x, until: now.Add(limit)}
	if deadline, ok := x.ctx.Deadline(); ok {
		var longestStop time.Duration
		for _, k := range kinds {
			longestStop = max(longestStop, 2*k.StopTimeout) // for the handlers, and then for Deactivate
		}
		g.stopBy = deadline.Add(-min(longestStop, deadline.Sub(now)/2))
	}
	return g
}

// expired reports whether the member must begin to stop its n activations, at rate per second.
func (g *linger) expired(now time.Time, n int, rate uint32) bool {
	var pacing time.Duration
	if rate != 0 {
		pacing = time.Duration(n) * time.Second / time.Duration(rate)
	}
	return !now.Before(g.until) || !g.stopBy.IsZero() && !now.Add(pacing).Before(g.stopBy)
}

// lingerStep ends the linger if it is time. Otherwise it requests the cordon, and stops always-on
// activations, which never finish by themselves.
func (l *memberLoop) lingerStep() {
	g, now := l.lingering, time.Now()
	if len(l.table.activations) == 0 || g.expired(now, len(l.table.activations), l.m.config.LeaveRate) || g.leave.ctx.Err() != nil || l.m.endLinger.Load() {
		l.endLinger()
		return
	}
	if !g.cordoned && l.stream != nil {
		l.requestCordon(now)
	}
	if len(g.leave.queue) == 0 && !now.Before(g.nextScan) {
		var kept []*Activation
		for _, a := range l.table.activations {
			if a.Kept() && !a.stopRequested {
				kept = append(kept, a)
			}
		}
		g.leave.enqueue(kept, l.m.config.Now())
		g.nextScan = now.Add(keptScanInterval)
	}
	l.stopSome(g.leave)
}

// endLinger makes a lingering member stop everything. It does nothing for any other member.
func (l *memberLoop) endLinger() {
	if g := l.lingering; g != nil {
		l.lingering, l.leaving, l.table.leaving = nil, g.leave, true
		l.leaving.enqueue(slices.Collect(maps.Values(l.table.activations)), l.m.config.Now()) // no activation starts from now on
	}
}

// requestCordon sends Cordon until a leader accepts it. A later leader may be newer than this one.
func (l *memberLoop) requestCordon(now time.Time) {
	g := l.lingering
	if g.stream != l.stream {
		g.stream, g.requested = l.stream, now
	}
	l.stream.SendPeriodically("cordon", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Cordon{Cordon: &apiv1.Cordon{}}})
	if now.Sub(g.requested) >= 2*leaderdial.ResendInterval {
		l.warnNotCordoned("leader " + l.stream.Server + " does not respond to the request; it may be too old")
	}
}

// handleCordoned handles the leader's response to Cordon.
func (l *memberLoop) handleCordoned(c *apiv1.Cordoned) {
	switch {
	case l.lingering == nil:
	case c.GetUnsupported() != "":
		l.warnNotCordoned(c.Unsupported)
	default:
		l.lingering.cordoned = true
	}
}

func (l *memberLoop) warnNotCordoned(why string) {
	if l.lingering.warned {
		return
	}
	l.lingering.warned = true
	l.m.tasks.Go(func() { // a slow logger must not hold up the lease
		l.m.client.conn.config.Logger.Warn("lingering member is not cordoned, and rejects new placements itself", "member", l.m.config.Name, "error", why)
	})
}

// refuseOrder rejects an order that would start a new activation on a lingering member, and reports
// whether it did. Such an order was sent before the cordon, or by a cluster that cannot cordon.
func (l *memberLoop) refuseOrder(h *apiv1.Held) bool {
	if l.lingering == nil {
		return false
	}
	p := reports.KeyOf(h)
	if l.table.activations[p.Identity] != nil || l.table.orphans[p.Identity] != nil || l.table.reports.Has(p) {
		return false // activate knows how the order relates to what the member has
	}
	l.table.reject(p, ErrLeaving)
	return true
}
