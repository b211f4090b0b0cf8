package raftgroup

import (
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// ReadLease permits this server to serve lookups of settled placements locally. It is immutable.
type ReadLease struct {
	lease.Lease
	// By is the leader that granted the lease, possibly this server, and Term is that leader's
	// term.
	By   string
	Term uint64
	// Asked is when the lease was requested, which is when it starts. An earlier clock reading
	// means that the clock went backward, and the lease is then invalid.
	Asked lease.Instant
}

// Left returns the remaining time of the lease. It returns zero for a nil lease.
func (l *ReadLease) Left(now lease.Instant) time.Duration {
	if l == nil || now < l.Asked {
		return 0
	}
	return l.Lease.Left(now)
}

// Leased returns the newest published view, the read lease under which its settled placements may
// be served, and the time at which that lease was checked. The lease is nil if none is valid for
// the view. The request to be served must have arrived before this call (H3).
func (g *Group) Leased() (v *snapshot.View, l *ReadLease, now lease.Instant) {
	v, l = g.View(), g.lease.Load()
	now = g.config.Now()
	if l == nil || !l.Serves(v.Index, now) || now < l.Asked {
		return v, nil, now
	}
	return v, l, now
}

// ReadLease returns this server's newest read lease, which may have expired, or nil if it has none.
func (g *Group) ReadLease() *ReadLease { return g.lease.Load() }

// LeaseLeft returns the remaining time of this server's read lease, or zero if it has none.
func (g *Group) LeaseLeft() time.Duration { return g.lease.Load().Left(g.config.Now()) }

// LacksLease reports whether read leases are enabled, and this server has no valid one.
func (g *Group) LacksLease() bool { return g.config.ReadLease > 0 && g.LeaseLeft() == 0 }

// LeaseIsAwaited reports whether a removal may still wait for this server's read lease. The leader starts
// counting a lease later than its holder, and extends it by a quarter for clock drift.
func (g *Group) LeaseIsAwaited() bool {
	l := g.lease.Load()
	return l != nil && g.config.Now() < l.Expiry.Add(l.Expiry.Sub(l.Asked)/2)
}

// DropLease discards this server's read lease. Call it if the clock cannot be trusted.
func (g *Group) DropLease() { g.lease.Store(nil) }

// HoldLease installs a lease that this server was granted (H2). Removals published while the grant was
// in flight must still be acknowledged, so it signals [Group.Removals] for them.
func (g *Group) HoldLease(l *ReadLease) {
	g.lease.Store(l)
	if g.NewestRemoval() > l.Floor {
		g.signalRemoval()
	}
}

// handleConfirmation renews the leader's own read lease after a leadership check (S8).
func (g *Group) handleConfirmation(p LeadershipCheck) {
	g.RecordFreshIndex(p.Index, p.T0)
	own, ok := p.Tenure.ownLease(p.T0)
	if !ok {
		return
	}
	next := &ReadLease{Lease: own, By: g.config.Server, Term: p.Tenure.Term, Asked: p.T0}
	for {
		old := g.lease.Load()
		// leadership checks overlap, so they may finish out of order
		if old != nil && old.Asked >= p.T0 && old.Left(g.config.Now()) > 0 {
			return
		}
		if g.lease.CompareAndSwap(old, next) {
			return
		}
	}
}

// handleRemoval records the newest removal of a view that is being published. A lease holder then
// acknowledges it, and a leader records when it started to wait.
func (g *Group) handleRemoval(index uint64) {
	g.newestRemoval.Store(index)
	g.signalRemoval()
	if t := g.leader.tenure(); t != nil {
		t.recordRemoval(index)
	}
}

func (g *Group) signalRemoval() {
	select {
	case g.removals <- struct{}{}:
	default:
	}
}

// NewestRemoval returns the log index of the newest removal that this server has published since
// Open, or zero.
func (g *Group) NewestRemoval() uint64 { return g.newestRemoval.Load() }

// Removals returns a channel that is ready if there may be a removal to acknowledge. It supports
// one reader.
func (g *Group) Removals() <-chan struct{} { return g.removals }

// removalIn returns the index of the newest removal in outputs, or zero if there is none or the
// barrier has passed all removals. Without outputs, v came from a snapshot and may contain removals
// up to its own index.
func removalIn(v *snapshot.View, outputs []*fsm.Output) uint64 {
	if v.OldestRemoval() == 0 {
		return 0
	}
	if len(outputs) == 0 {
		return v.Index
	}
	for _, out := range slices.Backward(outputs) {
		if slices.ContainsFunc(out.Changes, removes) {
			return out.Index
		}
	}
	return 0
}

func removes(c fsm.Change) bool {
	return c.Type == fsm.MemberEnded || (c.Type == fsm.PlacementChanged && c.Entry.Phase == placement.Tombstone)
}

// Age returns an upper bound on the staleness of v: it includes every write that was acknowledged
// at least age ago. ok is false if no bound is known.
func (g *Group) Age(v *snapshot.View) (age time.Duration, ok bool) {
	return g.staleness.age(v.Index, g.config.Now())
}

// Lag returns how long this server has been waiting for an entry that it knows to be committed.
func (g *Group) Lag() time.Duration { return g.staleness.lag(g.View().Index, g.config.Now()) }

// RecordFreshIndex records that a view at index includes every write acknowledged before at, by this server's
// clock.
func (g *Group) RecordFreshIndex(index uint64, at lease.Instant) {
	g.staleness.record(index, at, g.View().Index)
}
