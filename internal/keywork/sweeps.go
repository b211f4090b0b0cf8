package keywork

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file decides when a member sweeps a kind, and connects package sweep to the member and its tables.
//
//	If                                                     The member
//	the kind's mark shows a restore of berth               takes part in a full sweep
//	no instance of the kind was running when it started    makes a quick sweep, as the database may have been restored
//	a rollout has ended, and the kind has deadlines        makes a quick sweep, if it is the oldest: see rollout.go
//	it learns that the database has gone back in time      begins a full sweep, in place of any that is running

const (
	// openPollInterval is how often the host checks whether a table has opened. A service behind the agent may open its
	// States at any time.
	openPollInterval = time.Second
	// restartInterval is how long a sweep for lost writes runs before further lost writes restart it. The reports of one
	// failover can trickle in, and must not keep the sweep at its first pages.
	restartInterval = 30 * time.Second
	// expiryMargin is the time that the leader gets to remove a member whose lease has expired.
	expiryMargin = 2 * time.Second
)

// sweepKind makes the automatic sweeps of a kind until ctx is done.
func (h *Host) sweepKind(ctx context.Context, kind string) {
	table, wentBack := h.config.Kinds[kind].Table, h.signals[kind].wentBack
	if !awaitOpen(ctx, table) {
		return
	}
	sweeper := h.newSweeper(kind, table)
	mayBeInRollout := true
	afterRollout := func(ctx context.Context) {
		if mayBeInRollout && h.awaitRollout(ctx, kind) {
			sweeper.SweepQuickly(ctx)
			mayBeInRollout = ctx.Err() != nil
		}
	}
	atStart := func(ctx context.Context) {
		hasSwept := sweeper.Continue(ctx)
		mayBeInRollout = !h.isFirstInstance(ctx, kind)
		if !hasSwept && !mayBeInRollout {
			sweeper.SweepQuickly(ctx)
		}
		afterRollout(ctx)
	}
	runUntilSignal(ctx, wentBack, 0, atStart)
	for ctx.Err() == nil {
		runUntilSignal(ctx, wentBack, restartInterval, func(ctx context.Context) {
			h.sweepAfterLoss(ctx, kind, sweeper)
			afterRollout(ctx)
		})
	}
}

// sweepAfterLoss makes a full sweep of a table that has gone back. An owner may have died with the database's primary. Until
// its lease expires, a sweep relies on that owner to set the alarms of its keys. So the sweep is repeated after such an expiry.
func (h *Host) sweepAfterLoss(ctx context.Context, kind string, sweeper *sweep.Member) {
	owners := h.membersOf(ctx, kind)
	expiredBy := time.Now().Add(timeToExpire(owners))
	sweeper.SweepAgain(ctx)
	ctxtime.Sleep(ctx, time.Until(expiredBy))
	live := h.membersOf(ctx, kind)
	hasEnded := func(owner *apiv1.Member) bool {
		return !slices.ContainsFunc(live, func(m *apiv1.Member) bool { return m.Incarnation == owner.Incarnation })
	}
	if ctx.Err() == nil && slices.ContainsFunc(owners, hasEnded) {
		sweeper.SweepAgain(ctx)
	}
}

// timeToExpire returns the time after which those of the members that are dead are no longer listed as live.
func timeToExpire(members []*apiv1.Member) time.Duration {
	var leaseLeft time.Duration
	for _, m := range members {
		leaseLeft = max(leaseLeft, m.LeaseLeft.AsDuration())
	}
	return leaseLeft + expiryMargin
}

// awaitOpen returns false if ctx is done before the table has opened.
func awaitOpen(ctx context.Context, table Table) bool {
	for !table.IsOpen() {
		if !ctxtime.Wait(ctx, openPollInterval) {
			return false
		}
	}
	return true
}

// runUntilSignal starts work, and waits for the signal. It then cancels the work, but not before the work has had
// minimum to finish.
func runUntilSignal(ctx context.Context, s signal, minimum time.Duration, work func(context.Context)) {
	working, cancel := context.WithCancel(ctx)
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		work(working)
	}()
	select {
	case <-finished:
	case <-time.After(minimum):
	}
	s.wait(ctx)
	cancel()
	<-finished
}

func (h *Host) newSweeper(kind string, table Table) *sweep.Member {
	log := h.config.Log()
	return &sweep.Member{
		Kind:        kind,
		Cluster:     h.member.Cluster(),
		Marks:       table,
		Incarnation: h.member.Incarnation,
		Available:   h.availableMembers,
		Scan:        table.Scan,
		Alarms: func(ctx context.Context, visit func(string, time.Time)) error {
			return h.member.VisitAlarms(ctx, kind, visit)
		},
		Info: log.Info,
		Warn: log.Warn,
	}
}

// isFirstInstance reports whether no older member of a kind is running. Of several members that start together, only the
// oldest is the first. A member that was killed stays live until its lease expires, so the result can take that long.
func (h *Host) isFirstInstance(ctx context.Context, kind string) bool {
	older := h.olderOf(h.membersOf(ctx, kind))
	if len(older) > 0 {
		ctxtime.Sleep(ctx, timeToExpire(older))
		older = h.olderOf(h.membersOf(ctx, kind))
	}
	return len(older) == 0 && ctx.Err() == nil
}

// membersOf returns the live members of a kind. It returns none if it cannot tell, because a needless sweep is harmless.
func (h *Host) membersOf(ctx context.Context, kind string) []*apiv1.Member {
	members, _ := h.listMembers(ctx, kind)
	return members
}

func (h *Host) listMembers(ctx context.Context, kind string) ([]*apiv1.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, sweep.CallTimeout)
	defer cancel()
	members, err := h.member.LiveMembers(ctx)
	return slices.DeleteFunc(members, func(m *apiv1.Member) bool { return !slices.Contains(m.Kinds, kind) }), err
}

// olderOf keeps those members that have joined before this one.
func (h *Host) olderOf(members []*apiv1.Member) []*apiv1.Member {
	self := uint64(h.member.Incarnation())
	return slices.DeleteFunc(members, func(m *apiv1.Member) bool { return m.Incarnation >= self })
}

// availableMembers implements [sweep.Member.Available].
func (h *Host) availableMembers(ctx context.Context) (available []placement.Incarnation, _ error) {
	members, err := h.member.LiveMembers(ctx)
	for _, m := range members {
		if !m.Cordoned {
			available = append(available, placement.Incarnation(m.Incarnation))
		}
	}
	return available, err
}
