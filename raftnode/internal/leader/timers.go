package leader

import (
	"context"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const clockTick = 100 * time.Millisecond

// runTimers does the driver's periodic work until ctx ends. It expires members and lock sessions,
// ends lock-delays, fails activations that timed out or whose owner is blocked, and withdraws
// claims that no call waits for.
func (d *Driver) runTimers(ctx context.Context) {
	tick := time.NewTicker(clockTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-d.acked:
			d.pushBarrier(ctx)
			continue
		case <-ctx.Done():
			return
		}
		now := d.config.Now()
		d.pushBarrier(ctx) // a read lease that held it back may have expired
		d.drainStep(ctx)
		d.Rebalancer.step(ctx, &d.tasks, now)
		expired := d.takeExpired(now)
		d.outageStep(ctx) // sees each expiry, even a declared one, before it is proposed
		d.owned.step(d.group.View(), now)
		if d.group.View().KeptCount() > 0 {
			d.keeper.task.start(&d.tasks, func() { d.keepStep(ctx) })
		}
		d.waking.start(&d.tasks, func() { alarmStep(ctx, d.Alarms, d.Offers) })
		if d.Displaced.Active() {
			d.displacing.start(&d.tasks, func() { d.Displaced.Step(ctx, d.group.View, now) })
		}
		d.updateRecord(ctx, now)
		d.isolationStep(ctx, now)
		if len(expired) > 0 {
			d.tasks.Go(func() { d.expire(ctx, expired) })
		}
		if incarnations := d.takeReinstatements(); len(incarnations) > 0 {
			d.tasks.Go(func() { d.reinstate(ctx, incarnations) })
		}
		if late := d.takeOverdue(now); len(late) > 0 {
			d.tasks.Go(func() { d.proposeFailures(ctx, late) })
		}
		d.updateBacklogs(now)
		if due := d.Locks.TakeDue(now); !due.Empty() {
			d.tasks.Go(func() { d.Locks.Propose(ctx, due) })
		}
	}
}

// takeExpired returns the incarnations whose leases have expired and whose expiry is not in flight,
// and marks them as proposed. It returns at most one batch, to leave room in the proposal queue.
func (d *Driver) takeExpired(now lease.Instant) (due []placement.Incarnation) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.members.Expire(now)
	for _, inc := range d.mu.members.Expiring() {
		if !d.mu.proposed[inc] && len(due) < placement.BatchCommandsMax {
			d.mu.proposed[inc] = true
			due = append(due, inc)
			d.Takeovers.recordDeathLocked(inc, now)
		}
	}
	return due
}

// expire proposes the expiry of incarnations.
func (d *Driver) expire(ctx context.Context, due []placement.Incarnation) {
	d.recordDeaths(ctx, due)
	d.proposeEnds(ctx, due, func(inc placement.Incarnation) fsm.Body { return &fsm.Expire{Incarnation: inc} })
}

// proposeEnds proposes commands that end incarnations. A later tick retries those that fail.
func (d *Driver) proposeEnds(ctx context.Context, due []placement.Incarnation, how func(placement.Incarnation) fsm.Body) {
	commands := make([]fsm.Command, len(due))
	d.mu.Lock()
	for i, inc := range due {
		caller, byOperator := d.mu.ended[inc]
		commands[i] = fsm.Command{Body: how(inc), Caller: caller}
		if byOperator { // a request ID distinguishes the event from a crash, even without a caller
			commands[i].Request = snapshot.RequestID(ulid.Make())
		}
	}
	d.mu.Unlock()
	outcomes := d.Offers.Propose(ctx, commands...)
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, inc := range due {
		if outcomes[i].Err != nil {
			delete(d.mu.proposed, inc)
		}
	}
}

// takeReinstatements returns at most one batch of superseded incarnations that may become current
// again, because they have outlived the incarnation that superseded them. That happens if a second
// process with the same name starts and then dies.
func (d *Driver) takeReinstatements() []placement.Incarnation {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := min(len(d.mu.toReinstate), placement.BatchCommandsMax)
	incarnations := d.mu.toReinstate[:n]
	d.mu.toReinstate = d.mu.toReinstate[n:]
	return incarnations
}

// reinstate proposes to make incarnations current again. Each has at most one such proposal in
// flight, because a second one would undo a Drain applied between them. If a proposal fails, the
// member's next keepalive queues it again.
func (d *Driver) reinstate(ctx context.Context, incarnations []placement.Incarnation) {
	proposeEach(ctx, d.Offers, incarnations, func(inc placement.Incarnation) fsm.Body { return &fsm.Drain{Incarnation: inc, Off: true} })
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, inc := range incarnations {
		delete(d.mu.proposed, inc)
	}
}

// overdueActivation is a placement whose owner did not confirm in time, or is blocked.
type overdueActivation struct {
	id  placement.Identity
	o   *orders.Pending
	why placement.Failure
}

// takeOverdue marks and returns the activations that have timed out, at most one batch of them. A
// timeout in the member's queue does not count as a crash.
func (d *Driver) takeOverdue(now lease.Instant) (out []overdueActivation) {
	v := d.group.View()
	d.mu.Lock()
	defer d.mu.Unlock()
	for o := range d.mu.orders.Activations() {
		owner := v.Incarnation(o.Owner)
		why := failureTimeout
		switch {
		case o.Failed || o.Offered || len(out) == placement.BatchCommandsMax:
			continue
		case owner != nil && owner.State.Barred():
			why = failureOwnerBlocked // it may no longer confirm
		case now < o.Deadline(d.config.confirmTimeout(v, o.Identity.Kind)):
			continue
		case o.Queued(d.responsiveLocked(o.Owner)):
			why = failureNotAttempted
		}
		if why != failureOwnerBlocked && d.mu.faults.deaths.Abandoned(o.Owner, o.Identity, o.Epoch) {
			why = failureOwnerDied // it might kill the next candidate as well
		}
		o.Failed = true
		out = append(out, overdueActivation{o.Identity, o, why})
	}
	for _, l := range out {
		if l.why != failureOwnerDied {
			d.failureLocked(l.id, l.o.Owner, l.why)
		}
	}
	for id, f := range d.mu.failures {
		if now >= f[len(f)-1].at.Add(failureRetention) {
			delete(d.mu.failures, id)
		}
	}
	return out
}

// confirmTimeout returns how long an owner may take to confirm an identity of the given kind.
func (c *Config) confirmTimeout(v *snapshot.View, kind string) time.Duration {
	if ms := v.KindSettings(kind).ConfirmMs; ms != 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return c.ActivationTimeout
}

// The failures that the leader reports on a member's behalf. Their texts pass through the log and
// are compared afterwards, so they must not change.
var (
	failureTimeout      = placement.Failure{Code: placement.FailureTimeout}
	failureNotAttempted = placement.Failure{Code: placement.FailureRefused, Text: "it had too many others to activate"}
	failureOwnerBlocked = placement.Failure{Code: placement.FailureRefused, Text: "the member is blocked"}
)

// failureOwnerDied marks an activation that is removed instead of passed on. It is never proposed.
var failureOwnerDied = placement.Failure{Text: "the member died"}

// command returns the command that ends the activation.
func (l overdueActivation) command() fsm.Body {
	if l.why == failureOwnerDied {
		return &fsm.Evict{Identity: l.id, Epoch: l.o.Epoch, Drain: true}
	}
	return &fsm.Fail{Identity: l.id, Epoch: l.o.Epoch, Failure: l.why}
}

// proposeFailures proposes a command for each overdue activation.
func (d *Driver) proposeFailures(ctx context.Context, list []overdueActivation) {
	var dead []placement.Incarnation
	for _, l := range list {
		if l.why == failureOwnerDied {
			dead = append(dead, l.o.Owner)
		}
	}
	d.recordDeaths(ctx, dead)
	outcomes := proposeEach(ctx, d.Offers, list, overdueActivation.command)
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, l := range list {
		if outcomes[i].Err != nil {
			l.o.Failed = false // retry on the next tick
		}
	}
}
