package leader

import (
	"context"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const clockTick = 100 * time.Millisecond

// watchClock expires members and sessions, ends lock-delays, and gives up on owners that do not confirm, or may not, and on claims
// that nobody asks for.
func (d *Driver) watchClock(ctx context.Context) {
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
		d.pushBarrier(ctx) // a lease that kept it back may be over
		d.drainStep(ctx)
		d.updateRecord(ctx, now)
		if due := d.expired(now); len(due) > 0 {
			d.tasks.Go(func() { d.expire(ctx, due) })
		}
		if back := d.standing(); len(back) > 0 {
			d.tasks.Go(func() { d.standAgain(ctx, back) })
		}
		if late := d.overdue(now); len(late) > 0 {
			d.tasks.Go(func() { d.fail(ctx, late) })
		}
		d.updateSaturated(now)
		if due := d.dueLocks(now); len(due.sessions)+len(due.delays)+len(due.withdrawn) > 0 {
			d.tasks.Go(func() { d.proposeLocks(ctx, due) })
		}
	}
}

// expired marks the incarnations whose time is up and returns those whose expiry is not on its way, as many as leave room in the queue.
func (d *Driver) expired(now lease.Instant) (due []placement.Incarnation) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.members.Expire(now)
	for _, inc := range d.mu.members.Expiring() {
		if !d.mu.proposed[inc] && len(due) < placement.BatchCommandsMax {
			d.mu.proposed[inc] = true
			due = append(due, inc)
		}
	}
	return due
}

// proposeEach proposes a command for each item. Either all are refused with the error, or each has its outcome.
func proposeEach[T any](ctx context.Context, p Proposer, items []T, body func(T) fsm.Body) ([]group.Outcome, error) {
	commands := make([][]byte, len(items))
	for i, item := range items {
		var err error
		if commands[i], err = fsm.Encode(fsm.Command{Body: body(item)}); err != nil {
			return nil, err
		}
	}
	return p.ProposeAll(ctx, commands)
}

// expire proposes that incarnations end whose time is up.
func (d *Driver) expire(ctx context.Context, due []placement.Incarnation) {
	d.proposeEnds(ctx, due, func(inc placement.Incarnation) fsm.Body { return &fsm.Expire{Incarnation: inc} })
}

// proposeEnds proposes the ends of incarnations. One whose proposal failed is proposed again.
func (d *Driver) proposeEnds(ctx context.Context, due []placement.Incarnation, how func(placement.Incarnation) fsm.Body) {
	outcomes, err := proposeEach(ctx, d.group, due, how)
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, inc := range due {
		if err != nil || outcomes[i].Err != nil {
			delete(d.mu.proposed, inc)
		}
	}
}

// standing returns the incarnations that may stand for their names again, as many as a batch takes: they were superseded, by a process that was
// started beside them for example, and have outlived that.
func (d *Driver) standing() []placement.Incarnation {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := min(len(d.mu.heirless), placement.BatchCommandsMax)
	back := d.mu.heirless[:n]
	d.mu.heirless = d.mu.heirless[n:]
	return back
}

// standAgain proposes that incarnations stand for their names again. Each is proposed once at a time: a second one would undo a Drain that came
// between. Those whose proposal fails are found again when they ask for more time.
func (d *Driver) standAgain(ctx context.Context, back []placement.Incarnation) {
	_, _ = proposeEach(ctx, d.group, back, func(inc placement.Incarnation) fsm.Body { return &fsm.Drain{Incarnation: inc, Off: true} })
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, inc := range back {
		delete(d.mu.proposed, inc)
	}
}

// late is one placement whose owner has not confirmed in time, or may not.
type late struct {
	id  placement.Identity
	o   *pendingOrder
	why placement.Failure
}

// overdue marks and returns the activations that have timed out, at most one batch of them. An
// activation may wait for its kind's confirmation timeout in the member's queue, and has that time
// again once the member starts it. A timeout in the queue does not count as a crash.
func (d *Driver) overdue(now lease.Instant) (out []late) {
	v := d.group.View()
	d.mu.Lock()
	defer d.mu.Unlock()
	for inc, m := range d.mu.orders.byOwner {
		owner := v.Incarnation(inc)
		for o := range ordersIn(&m.started, &m.waiting) {
			why := confirmedNot
			switch {
			case o.failed || len(out) == placement.BatchCommandsMax:
				continue
			case owner != nil && owner.State.Barred():
				why = ownerBlocked // it may no longer confirm
			case now < o.since.Add(d.confirmTime(v, o.Identity.Kind)):
				continue
			case o.list == &m.waiting:
				why = triedNot
			}
			o.failed = true
			out = append(out, late{o.Identity, o, why})
		}
	}
	for _, l := range out {
		d.failureLocked(l.id, l.o.owner, l.why)
	}
	for id, f := range d.mu.failures {
		if now >= f[len(f)-1].at.Add(failuresKept) {
			delete(d.mu.failures, id)
		}
	}
	return out
}

// confirmTime is how long the owner of an identity of a kind may take to confirm.
func (d *Driver) confirmTime(v *snapshot.View, kind string) time.Duration {
	if ms := v.KindSettings(kind).ConfirmMs; ms != 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return d.config.ActivationTimeout
}

var (
	confirmedNot = placement.Failure{Code: placement.FailureTimeout}
	triedNot     = placement.Failure{Code: placement.FailureRefused, Text: "it had too many others to activate"}
	ownerBlocked = placement.Failure{Code: placement.FailureRefused, Text: "the member is blocked"}
)

// fail proposes that activations failed.
func (d *Driver) fail(ctx context.Context, list []late) {
	outcomes, err := proposeEach(ctx, d.group, list, func(l late) fsm.Body { return &fsm.Fail{Identity: l.id, Epoch: l.o.Epoch, Failure: l.why} })
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, l := range list {
		if err != nil || outcomes[i].Err != nil {
			l.o.failed = false // tried again with the next tick
		}
	}
}
