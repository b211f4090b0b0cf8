package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Tenure is one uninterrupted period of this server's leadership, from its committed Start entry.
// It may have ended without the server knowing, so every promise made in it must follow a [LeadershipCheck].
// Only the result of a lookup may follow a term probe instead.
type Tenure struct {
	// Term is the tenure's Raft term, and Start is the log index of its Start entry.
	Term, Start uint64

	group  *Group
	ctx    context.Context // canceled when the tenure ends
	cancel context.CancelCauseFunc
	now    func() lease.Instant // reads the lease clock

	mu        sync.Mutex    // guards the fields below
	last      lease.Instant // the latest clock reading
	lease     *lease.Tenure // the read leases that were granted, and the barrier
	pace      *lease.Pace
	wallClock replicatedTime // the time that entries carry

	newestRemoval uint64 // index of the newest published removal
}

// clockLocked reads the lease clock. The clock should never go backward. If it does, all deadlines
// move with it, so that no wait gets longer.
func (t *Tenure) clockLocked() lease.Instant {
	now := t.now()
	if now < t.last {
		t.lease.Back(t.last.Sub(now))
		t.pace.Back(t.last.Sub(now))
		t.wallClock.at = t.wallClock.at.Add(now.Sub(t.last))
	}
	t.last = now
	return now
}

// replicatedTime is a reading of the replicated clock, in Unix milliseconds, and when it was taken.
type replicatedTime struct {
	ms uint64
	at lease.Instant
}

// Time returns the replicated clock for a new entry, in Unix milliseconds, given this server's
// published view. That is normally the wall clock. If the state is ahead because an earlier
// leader's wall clock was wrong, the replicated clock runs at half speed until the wall clock
// catches up. A duration measured by it therefore takes at most twice as long.
func (t *Tenure) Time(v *snapshot.View) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clockLocked()
	slow := t.wallClock.ms + uint64(max(0, now.Sub(t.wallClock.at)).Milliseconds()/2)
	if ms := max(wallClockMillis(), v.Time); ms > slow {
		t.wallClock = replicatedTime{ms, now}
		return ms
	}
	return slow
}

// wallClockMillis returns the wall clock in Unix milliseconds.
func wallClockMillis() uint64 { return uint64(max(0, time.Now().UnixMilli())) }

// Context returns a context that is canceled once the tenure is known to have ended.
func (t *Tenure) Context() context.Context { return t.ctx }

// Barrier returns the log index up to which removals are visible on all servers, given this
// server's published view.
func (t *Tenure) Barrier(v *snapshot.View) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clockLocked()
	t.pace.Note(v.Index, now)
	return t.lease.Barrier(now, v.Index, v.Term)
}

// Grant grants a read lease. p must be a leadership check of this tenure that started after the request
// arrived (S4). A holder that has not published due gets no lease, so that removals do not have to
// wait for a lagging server.
func (t *Tenure) Grant(r lease.Request, p LeadershipCheck, v *snapshot.View, due uint64) (lease.Grant, lease.Refusal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clockLocked()
	t.pace.Note(v.Index, now)
	if r.Index < due {
		t.lease.Ack(r.Holder, r.Index, now)
		return lease.Grant{}, lease.Behind
	}
	return t.lease.Grant(r, min(p.T0, now), v.Index, now) // the clock may have gone backward since T0
}

// Due returns the index that a holder must have published if its request arrives now.
func (t *Tenure) Due() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Due(t.clockLocked())
}

// Ack records the index that a holder has published (S5).
func (t *Tenure) Ack(holder, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lease.Ack(holder, index, t.clockLocked())
}

// Holds reports whether a holder may have a valid lease from this tenure.
func (t *Tenure) Holds(holder uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.lease.Holders(t.clockLocked()), func(r lease.Record) bool { return r.Holder == holder })
}

// Hold describes what holds the barrier back.
type Hold struct {
	// Server is the holder whose read lease holds the barrier back, Index is the last index that it
	// acknowledged, and Left bounds its remaining lease. Server is empty if no lease does, or if
	// only the leases of previous leaders do.
	Server string
	Index  uint64
	Left   time.Duration
	// Waited is how long the oldest incomplete removal has waited, or zero if there is none.
	Waited time.Duration
	// Former bounds the remaining time of read leases granted by previous leaders.
	Former time.Duration
	// Holders is the number of read leases that may be valid.
	Holders int
}

// Hold returns what holds the barrier back, given this server's published view.
func (t *Tenure) Hold(v *snapshot.View) Hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clockLocked()
	h := Hold{Waited: t.lease.OldestWait(now), Former: t.lease.WaitLeft(now), Holders: len(t.lease.Holders(now))}
	if r, ok := t.lease.HeldBy(v.Index, now); ok {
		h.Server, h.Index, h.Left = r.Name, r.Low, max(0, r.Until.Sub(now))
	}
	return h
}

// ownLease returns the leader's own read lease after a leadership check that started at t0 (S8).
func (t *Tenure) ownLease(t0 lease.Instant) (lease.Lease, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lease.Own(t0)
}

func (t *Tenure) recordRemoval(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lease.Removed(index, t.clockLocked())
	t.newestRemoval = max(t.newestRemoval, index)
}

// NewestRemoval returns the log index of the newest removal published in this tenure, or zero.
func (t *Tenure) NewestRemoval() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.newestRemoval
}

var errTenureEnded = errors.New("the tenure has ended")

// leadershipMonitor begins and ends tenures as Raft gains and loses leadership.
type leadershipMonitor struct {
	group *Group

	ended      chan *Tenure // tenures that a batch found to have ended
	stuckSince time.Time    // since when Raft has rejected Start entries because of a transfer, or zero

	resigned atomic.Pointer[resignation] // non-nil from a resignation until Raft knows its outcome

	mu      sync.Mutex
	current *Tenure
}

// startRetryInterval is how long a leader waits before it proposes its Start entry again.
const startRetryInterval = 20 * time.Millisecond

// run follows leadership until ctx ends. Raft's notifications are only hints: LeaderCh keeps just
// its newest value, so a loss followed by a win may go unnoticed. If a batch finds that the tenure
// has ended while Raft still leads, run begins a new one.
func (l *leadershipMonitor) run(ctx context.Context) {
	defer func() { l.end(l.tenure(), ErrClosed) }()
	leading := false
	for {
		var retry <-chan time.Time
		if leading && l.tenure() == nil {
			wait := startRetryInterval
			if r := l.resigned.Load(); r != nil {
				wait = max(wait, time.Until(r.until)) // more entries could make the successor lose
			}
			retry = time.After(wait)
		}
		select {
		case leading = <-l.group.raft.LeaderCh():
			// End the tenure even if leading was already true, because leadership was lost in
			// between.
			l.end(l.tenure(), errTenureEnded)
			if leading {
				l.begin(ctx)
			}
		case t := <-l.ended:
			if l.tenure() == t {
				l.end(t, errTenureEnded)
			}
		case <-retry:
			leading = l.group.raft.State() == raft.Leader
			if leading {
				l.begin(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (l *leadershipMonitor) tenure() *Tenure {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// reportLost reports that a tenure has ended. It does not block.
func (l *leadershipMonitor) reportLost(t *Tenure) {
	select {
	case l.ended <- t:
	default: // a report is pending, and LeaderCh will also signal
	}
}

// begin commits a Start entry and creates its tenure. If that fails, run retries while Raft leads.
func (l *leadershipMonitor) begin(ctx context.Context) {
	g := l.group
	data := fsm.EncodeStart(fsm.Start{
		Server: g.config.Server, ReadLease: uint64(g.config.ReadLease), MemberTTL: uint64(g.config.MemberTTL),
		ClusterID: g.config.Cluster, Seed: g.config.Seed, Time: wallClockMillis(),
	})
	// Invariant: every entry of the previous tenure precedes the Start entry or is never appended.
	// After a failed transfer both tenures may have the same term, and F1 cannot distinguish them.
	g.batcher.proposing.Wait()
	if !g.batcher.beginInFlight() {
		return
	}
	defer g.batcher.endInFlight()
	future := g.raft.Apply(data, g.config.Timing.Election)
	if err := future.Error(); err != nil {
		l.handleStartError(err)
		return
	}
	l.stuckSince = time.Time{}
	out, err := outputOf(future.Response())
	if err != nil || !out.Started {
		return
	}
	v := g.machine.view.Load()
	now := g.config.Now()
	t := &Tenure{
		group: g, pace: lease.NewPace(lease.Grace), Term: out.Term, Start: out.Index, last: now, now: g.config.Now,
		wallClock: replicatedTime{v.Time, now},
		lease: lease.Begin(lease.Started{
			Term: out.Term, Index: out.Index, Barrier: v.Barrier,
			FormerReadLease: time.Duration(out.FormerReadLease),
			MaxReadLease:    time.Duration(v.Cluster.MaxReadLease),
			ReadLease:       g.config.ReadLease,
		}, now),
	}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	l.resigned.Store(nil)
	l.mu.Lock()
	l.current = t
	l.mu.Unlock()
	if v := g.View(); v.OldestRemoval() != 0 {
		t.recordRemoval(v.Index)
	}
	feed := newFeed(v)
	g.machine.feed.Store(feed)
	g.batcher.beginTenure(t)
	g.failover.beginTenure(t)
	g.config.OnTenure(g, t, feed)
}

// handleStartError has the group reopened if Raft reports a transfer in progress for too long. In
// that state hashicorp/raft rejects all writes forever, even after a new election
// (hashicorp/raft#696).
func (l *leadershipMonitor) handleStartError(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		l.stuckSince = time.Time{}
		return
	}
	if l.stuckSince.IsZero() {
		l.stuckSince = time.Now()
	}
	if c := &l.group.config; time.Since(l.stuckSince) > 2*(c.Timing.Election+c.Timing.Transport) {
		c.Reopen(fmt.Errorf("a leadership transfer is stuck: %w", err))
		l.stuckSince = time.Now()
	}
}

// end ends t, unless it is nil or no longer current.
func (l *leadershipMonitor) end(t *Tenure, cause error) {
	if t == nil {
		return
	}
	l.mu.Lock()
	if l.current != t {
		l.mu.Unlock()
		return
	}
	l.current = nil
	l.mu.Unlock()
	rejection := cause
	if errors.Is(cause, errTenureEnded) {
		rejection = ErrNotLeader
	}
	l.group.batcher.endTenure(t, rejection)
	l.group.machine.feed.Store(nil)
	t.cancel(cause)
}
