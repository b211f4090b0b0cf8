package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/berth/berth/lookupclient/apiv1"
)

// What the loop does about activations.

// activate begins an activation that the cluster asks for, or that somebody here wants. Orders may come twice: after a new
// session all that is open comes again.
func (l *loop) activate(h *apiv1.Held) {
	p := placedOf(h)
	id, epoch := p.Identity, p.epoch
	if r := l.reports.open[p]; r != nil && r.kind != ready {
		// Invariant: an epoch that was given up is not begun again. The cluster could still consent to it, and carry the
		// release out afterwards.
		return
	}
	if old := l.activations[id]; old != nil {
		if old.Epoch < epoch {
			// What is there was given up by the cluster, which chose this member again. It must be gone first.
			l.wait(h)
			old.owner.Store(false)
			l.stopActivation(old, ErrNotOwner)
		}
		return
	}
	if l.ghosts[id] != nil {
		l.wait(h)
		return
	}
	if l.leaving != nil {
		l.refuse(p, ErrLeaving)
		return
	}
	kind, ok := l.m.config.Kinds[h.Kind]
	if !ok {
		l.refuse(p, fmt.Errorf("kind %s is not registered on this member", h.Kind))
		return
	}
	a := &Activation{Identity: id, Epoch: epoch, life: l.life, agreed: make(chan struct{}), state: starting}
	ctx, cancel := context.WithCancelCause(l.life.ctx)
	a.ctx, a.cancel = &leased{ctx, l.life}, cancel
	a.span = l.m.client.conn.tracing.activating(id, epoch)
	l.activations[id] = a
	if kind.Activate == nil {
		l.ready(a, nil)
		return
	}
	within := traced(a.ctx, a.span)
	turn := l.m.turns.wait()
	err := errNoReturn
	l.m.call(func() {
		select {
		case <-turn.begins:
			err = kind.Activate(within, a)
		case <-a.ctx.Done():
			err = context.Cause(a.ctx)
		}
	}, func() {
		l.m.turns.end(turn)
		l.m.post(func() { l.ready(a, err) })
	})
}

// errNoReturn is what an activation failed with whose Activate ended its goroutine.
var errNoReturn = errors.New("Kind.Activate did not return: it ended its goroutine")

// call runs a function of Kind on a goroutine of its own, and over when that has returned, or has ended the goroutine by runtime.Goexit, as
// t.FailNow does. A panic ends the process: nothing is said of what it leaves behind.
func (m *Member) call(f, over func()) {
	m.tasks.Go(func() {
		defer func() {
			if x := recover(); x != nil {
				panic(x)
			}
			over()
		}()
		f()
	})
}

// wait puts an order off until what is in its way is gone. A newer one takes the place of an older one.
func (l *loop) wait(h *apiv1.Held) {
	if old := l.waiting[placedOf(h).Identity]; old == nil || old.Epoch < h.Epoch {
		l.waiting[placedOf(h).Identity] = h
	}
}

// askOwned asks the leader about activations of which the cluster's state may say something else, when a session begins: a Stop is the answer
// for those that it does not have. An order to stop what is being made ready may have been lost with the former session, or never been given.
// What acts is missing when servers came back with older copies of their disks. There may be much of it, and all members come at once when
// another server leads, so that is asked bit by bit.
func (l *loop) askOwned() {
	var begin, act []*Activation
	for _, a := range l.activations {
		switch a.state {
		case starting:
			begin = append(begin, a)
		case acting:
			act = append(act, a)
		}
	}
	l.ask(begin)
	l.session.acting = slices.Collect(slices.Chunk(act, actingLeast+len(act)/actingParts))
	l.session.due("acting", l.m.config.Now()) // the first part is not said at once
}

const (
	// actingParts is in how many parts a member asks about what acts, one in every reportAgain: it takes a minute.
	actingParts = 30
	// actingLeast is how many activations are in a part at least.
	actingLeast = 20
)

// ask names some activations, as far as they are there.
func (l *loop) ask(list []*Activation) {
	for part := range slices.Chunk(list, reportMax) {
		var held []*apiv1.Held
		for _, a := range part {
			if l.mine(a) {
				held = append(held, &apiv1.Held{Kind: a.Identity.Kind, Key: a.Identity.Key, Epoch: uint64(a.Epoch)})
			}
		}
		l.session.send(&apiv1.FromMember{Message: &apiv1.FromMember_Starting{Starting: &apiv1.Starting{Held: held}}})
	}
}

// runs says whether a function of Kind runs for the activation.
func (l *loop) runs(a *Activation) bool {
	kind := l.m.config.Kinds[a.Identity.Kind]
	switch a.state {
	case starting:
		return kind.Activate != nil
	case acting, stopping:
		return kind.Run != nil
	}
	return false
}

// drop forgets an activation that has stopped, and begins what waited for that.
func (l *loop) drop(a *Activation) {
	id := a.Identity
	l.m.ready.CompareAndDelete(id, a)
	a.endSpan(context.Cause(a.ctx))
	if l.ghosts[id] == a {
		delete(l.ghosts, id)
	}
	if l.activations[id] == a {
		delete(l.activations, id)
	}
	if h := l.waiting[id]; h != nil && l.activations[id] == nil && l.ghosts[id] == nil {
		delete(l.waiting, id)
		l.activate(h)
	}
}

// mine says whether the activation is one of the current life that the loop still knows.
func (l *loop) mine(a *Activation) bool { return l.activations[a.Identity] == a }

// ready goes on when Activate has returned.
func (l *loop) ready(a *Activation, err error) {
	if !l.mine(a) {
		a.cancel(ErrNotOwner)
		l.drop(a)
		return
	}
	if err == nil {
		err = a.ended()
	}
	if err == nil {
		a.state = confirming
		l.m.ready.Store(a.Identity, a)
		l.report(placedAs(a), ready, "")
		return
	}
	cause := context.Cause(a.ctx)
	a.cancel(ErrNotOwner)
	a.endSpan(err)
	switch {
	case l.waiting[a.Identity] != nil: // the cluster has given its epoch up
	case errors.Is(cause, ErrStopRequested):
		l.report(placedAs(a), released, "")
	case errors.Is(cause, ErrLeaving): // whatever Activate says: it was broken off
		l.refuse(placedAs(a), ErrLeaving)
	default:
		l.tell(a.Identity, activated{err: err})
		l.report(placedAs(a), failed, err.Error())
	}
	l.drop(a)
}

// outcome takes the cluster's answer to a report.
func (l *loop) outcome(o *apiv1.HeldOutcome) {
	p := placedOf(o.Held)
	r := l.reports.open[p]
	if r == nil || o.Held.GetNonce() < r.first {
		return // it answers something that was said before, and has been answered
	}
	l.reports.close(p)
	a := l.activations[p.Identity]
	switch {
	case r.kind != ready:
		// Whatever the answer, the epoch is over. Who wanted its activation meanwhile asks for the next one.
		if a == nil && l.waiting[p.Identity] == nil {
			l.tell(p.Identity, activated{err: errOver})
		}
	case o.Ok:
		l.hold(a)
	default:
		a.cancel(ErrNotOwner)
		if l.waiting[p.Identity] == nil {
			l.tell(p.Identity, activated{err: refusal(o.Reason)})
		}
		l.drop(a)
	}
}

// refusal is what those are told who want an activation that the cluster did not consent to.
func refusal(reason string) error {
	switch apiv1.Reason(reason) {
	case apiv1.ReasonNotPlaced, apiv1.ReasonUnsettled:
		return errOver // it was removed meanwhile, and nobody owns it
	}
	return ErrOwnedElsewhere
}

// hold lets a confirmed activation act.
func (l *loop) hold(a *Activation) {
	a.endSpan(nil)
	a.state = acting
	a.owner.Store(true)
	close(a.agreed)
	l.held++
	run := l.m.config.Kinds[a.Identity.Kind].Run
	if a.stopped || l.leaving != nil {
		cause := ErrStopRequested
		if l.leaving != nil {
			cause = ErrLeaving
		}
		a.cancel(cause)
	}
	if a.ctx.Err() == nil { // otherwise it ends at once, and those who want it are told of that
		l.tell(a.Identity, activated{activation: a})
	}
	if run == nil {
		if a.ctx.Err() != nil {
			l.ended(a)
		}
		return
	}
	l.m.call(func() { run(a) }, func() { l.m.post(func() { l.ended(a) }) })
}

// stop takes the cluster's request to stop an activation.
func (l *loop) stop(h *apiv1.Held) {
	p := placedOf(h)
	a := l.activations[p.Identity]
	if a == nil || a.Epoch != p.epoch {
		// It has stopped already, or has not begun, and will not: the cluster waits for a release all the same.
		if w := l.waiting[p.Identity]; w != nil && w.Epoch == h.Epoch {
			delete(l.waiting, p.Identity)
		}
		if l.reports.open[p] == nil {
			l.report(p, released, "")
		}
		return
	}
	cause := ErrStopRequested
	if l.leaving != nil {
		cause = ErrLeaving
		if !a.stopped {
			l.leaving.stopped++
		}
	}
	l.stopActivation(a, cause)
}

// stopActivation ends an activation's context; it is released when its Run has returned.
func (l *loop) stopActivation(a *Activation, cause error) {
	a.stopped = true
	a.cancel(cause)
	switch a.state {
	case acting:
		a.state = stopping
		if l.m.config.Kinds[a.Identity.Kind].Run == nil {
			l.ended(a)
		}
	}
	// One that is starting ends when Activate returns, and one that is confirming with its outcome, which may be that it
	// begins: then it ends at once.
}

// ended goes on when an activation has stopped for good: only now is it released.
func (l *loop) ended(a *Activation) {
	a.owner.Store(false)
	a.cancel(ErrStopRequested)
	if !l.mine(a) {
		l.drop(a)
		return
	}
	l.held--
	switch fault := a.fault.Load(); {
	case l.waiting[a.Identity] != nil: // the cluster has given its epoch up: there is nothing to release
	case fault != nil:
		l.report(placedAs(a), crashed, *fault)
	default:
		l.report(placedAs(a), released, "")
	}
	l.drop(a)
}

// refuse says why an activation was not tried, or not to its end.
func (l *loop) refuse(p placed, why error) {
	l.tell(p.Identity, activated{err: why})
	l.report(p, refused, why.Error())
}
