package faultapp

import (
	"fmt"
	"time"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// trial is one execution of a cell, on its own key.
type trial struct {
	cell
	key   *key
	owner *instance

	// These are set once the statement is held.
	*holdproxy.Trap
	heldAt    holdproxy.Mark
	responded func() bool
	response  *response // set once responded returns true; empty if the phase has no request

	played
}

// prepareTrials returns a trial for each cell, all for the next owner in turn. Each key is just before
// its cell's phase.
func (a *attempt) prepareTrials(cells []cell) (owner *instance, trials []*trial) {
	owner = a.nextOwner()
	var own, foreign []*trial
	for _, c := range cells {
		t := &trial{cell: c, owner: owner}
		trials = append(trials, t)
		if c.Phase == faulttable.Load {
			foreign = append(foreign, t)
		} else {
			own = append(own, t)
		}
	}
	a.createKeys(owner, own)
	a.createKeys(owner.next, foreign)
	for _, t := range own {
		// The owner then has an old copy, to which it might fall back.
		if t.Phase == faulttable.ReadLoad {
			a.move(t.key, owner.next)
			a.write(t.key, owner.next)
			a.awaitQuiet(t.key)
		}
	}
	return owner, trials
}

func (a *attempt) createKeys(at *instance, trials []*trial) {
	if len(trials) == 0 {
		return
	}
	a.placeOnlyAt(at, func() {
		for _, t := range trials {
			if t.key = a.newKey(); !t.createsKey() {
				a.writeAsOwner(t.key, at)
			}
		}
	})
	a.awaitQuiet(trials[len(trials)-1].key)
}

func (c cell) createsKey() bool {
	return c.Phase == faulttable.FirstWrite || c.Phase == faulttable.FirstLoad
}

// isInWrite reports whether the owner sends the statements of a phase while it handles a write.
func (a *attempt) isInWrite(phase faulttable.Phase) bool {
	switch phase {
	case faulttable.Load, faulttable.FirstLoad:
		return a.survey().loadsInRequest
	case faulttable.Read, faulttable.ReadLoad, faulttable.Deactivation:
		return false
	}
	return true
}

// cause makes the owner send the statements of a trial's phase. Requests go directly to the owner, because
// a forwarding instance would respond 502 and hide a late acknowledgement.
func (a *attempt) cause(t *trial, inWrite bool) *response {
	switch t.Phase {
	case faulttable.ReadLoad:
		a.requestMove(t.key, t.owner)
		fallthrough
	case faulttable.Read:
		return a.send(a.workload.read, t.key, t.owner)
	case faulttable.Deactivation:
		a.requestMove(t.key, t.owner.next)
	case faulttable.Load:
		a.requestMove(t.key, t.owner)
	case faulttable.FirstLoad:
		if !inWrite {
			// This write only waits for an owner. A frozen instance would forward it after the late
			// statement, and the new owner's copy would repair the stored value.
			return a.send(a.workload.write, t.key, t.owner.next)
		}
	}
	if inWrite {
		return a.send(a.workload.write, t.key, t.owner)
	}
	return &response{}
}

// tryHold starts a trial's phase, and reports whether its statement is held in time.
func (a *attempt) tryHold(t *trial, wait time.Duration) (held bool) {
	k, inWrite := t.key, a.isInWrite(t.Phase)
	of := string(t.Phase)
	if t.Phase == faulttable.Write || t.Phase == faulttable.FirstWrite {
		of = fmt.Sprint("write ", k.writes.Load()+1)
	}
	k.watch.Follow()
	t.Trap, _ = k.watch.Trap(t.owner.itself, k.watch.Mark(), t.statement.at) // if it is too late, the trap stays empty
	start := func() {
		t.responded = a.background(func() { t.response = a.cause(t, inWrite) })
		held = a.poll(wait, t.Caught)
	}
	if t.createsKey() {
		a.placeOnlyAt(t.owner, start)
	} else {
		start()
	}
	if !held {
		t.Release()
		return false
	}
	t.heldAt = k.watch.Mark()
	a.note(k, "statement %d of %s is held between %s and the database", t.statement.number, of, t.owner.name)
	return true
}

// holdAll holds the statements of the trials, or as many as the service's pool of connections and its
// locks allow. It takes one at a time, because the proxy can follow only one key.
func (a *attempt) holdAll(owner *instance, trials []*trial) (held []*trial) {
	var spare *key
	if len(trials) > 1 {
		spare = a.keyOf(owner)
	}
	wait := reactionTime
	for i, t := range trials {
		// This trial needs a new connection, whose settings would take the place of a statement at the start.
		if i > 0 && t.statement.at.Named == 0 && !a.warmUp(spare, owner) {
			break
		}
		if !a.tryHold(t, wait) {
			break
		}
		held = append(held, t)
		wait = a.holdTime // the service's timeout for the first statement is now running
	}
	return held
}

// warmUp writes a key, and reports whether the owner has responded promptly.
func (a *attempt) warmUp(k *key, owner *instance) bool {
	k.watch.Follow()
	prompt := a.poll(a.holdTime, a.background(func() { a.send(a.workload.write, k, owner) }))
	a.awaitQuiet(k)
	return prompt
}

// deliver sends a held statement to the database, and waits for the response and for the sender's next
// statements. The statement may have to wait for a lock, so no response is no failure.
func (a *attempt) deliver(t *trial, wait time.Duration) {
	a.note(t.key, "the held statement reaches the database")
	t.Release()
	a.poll(wait, func() bool { return t.Answered() || t.DatabaseLeft() })
	a.awaitQuiet(t.key)
}

func keysOf(trials []*trial) (keys []*key) {
	for _, t := range trials {
		keys = append(keys, t.key)
	}
	return keys
}
