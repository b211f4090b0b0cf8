package faultapp

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// isolation is a way to make an owner lose its lease.
type isolation struct {
	text  string
	apply func(*instance)
	// races is nil unless the old owner's response races with its check of the lease.
	races *races
	// blockedAt has, for a cell without a gate whose transaction has a lock, the number of the new
	// owner's statement that waits for it.
	blockedAt map[cell]int
}

// arrival is the moment of a takeover at which a held statement has met its fate.
type arrival string

const (
	afterWrites  arrival = "after the new owner's writes"
	afterRead    arrival = "after its read"
	duringLoad   arrival = "during its load"
	duringWrite  arrival = "during its first write" // of a service without a load
	whileWaiting arrival = "while it waited for a lock"
)

// runTakeovers runs the rows of the experiment after the new owner's requests, and then at each gate.
func (r *runner) runTakeovers() {
	r.isolation.blockedAt = map[cell]int{}
	cells := r.cellsOf(faulttable.Of(r.name)...)
	var gated []cell
	for _, c := range cells {
		for _, c.gate = range r.gatesOf(c.Row) {
			gated = append(gated, c)
		}
	}
	r.run(cells, len(gated))
	r.requireOvertakenWrite(cells)

	// A new owner that waits for the held transaction's lock cannot reach a later gate.
	reachable := slices.DeleteFunc(slices.Clone(gated), func(c cell) bool {
		after := c.gate.after
		c.gate = noGate
		blockedAt, locks := r.isolation.blockedAt[c]
		return locks && after >= blockedAt
	})
	r.started += len(gated) - len(reachable)
	r.run(reachable, 0)
}

// requireOvertakenWrite fails the attempt unless a late write has arrived after the new owner's writes.
func (r *runner) requireOvertakenWrite(cells []cell) {
	isLateWrite := func(c cell) bool { return c.Phase == faulttable.Write && c.Fate == faulttable.Late }
	if slices.ContainsFunc(r.reached, func(t *trial) bool { return isLateWrite(t.cell) && t.arrival == afterWrites }) {
		return
	}
	why := "no write of the old owner arrived after a write of the new owner"
	if slices.ContainsFunc(r.unreached, func(u unreached) bool { return u.why == missAborted }) {
		why += ", " + string(missAborted)
	}
	r.fail(errors.New(why))
}

// playTakeover isolates the sender of the held statements until its keys are free. It then plays their
// fates one at a time, because the keys may share a connection, which a gate stops.
func (r *runner) playTakeover(old *instance, held []*trial) {
	keys := keysOf(held)
	// berth may activate a key without a request, as for an alarm, so the first gate closes early.
	gate, inTime := closeGate(held[0])
	r.isolation.apply(old)
	r.noteAll(keys, "%s %s", old.name, r.isolation.text)
	r.await("the lease to expire", r.stepTimeout(), func() bool {
		m, err := r.cluster.liveMember(r.ctx, old)
		r.fail(err)
		return m.Incarnation == 0 && r.ownerOf(keys[0]) != old
	})
	r.noteAll(keys, "the lease of %s has expired", old.name)

	for i, t := range held {
		t.respondedEarly = t.responded()
		if i > 0 {
			gate, inTime = closeGate(t)
		}
		switch {
		case t.isWitness():
			r.deliver(t, lockTime)
		case t.DatabaseLeft() && t.Fate == faulttable.Late:
			t.missed = missAborted
		case !inTime, i > 0 && t.Fate != faulttable.Late && t.SenderLeft():
			t.missed = missTooLate // it comes first in a later round
		default:
			r.overtake(t, gate)
		}
		gate.Release()
		t.Release()
		if t.readsCopy {
			r.startRead(t.key, old)
		}
	}
	r.noteAll(keys, "%s is back", old.name)
}

// closeGate returns a trap for the new owner's first statement that must follow the old owner's.
func closeGate(t *trial) (gate *holdproxy.Trap, inTime bool) {
	t.key.watch.Follow()
	return t.key.watch.Trap(t.owner.others, t.heldAt, t.gate.at)
}

// overtake lets the new owner run up to the gate, and then plays the fate of the old owner's statement.
func (r *runner) overtake(t *trial, gate *holdproxy.Trap) {
	k, old := t.key, t.owner
	served, afterwards := r.startNewOwner(t)
	blocked := func() bool { return k.watch.Blocked(old.others, lockTime) }
	r.poll(2*reactionTime, func() bool { return served() || gate.Caught() || blocked() })

	wait := lockTime
	switch sent := len(k.watch.Trace(old.others, t.heldAt)); {
	case served():
		t.arrival, wait = afterwards, reactionTime
	case gate.Caught():
		t.arrival = duringWrite
		if r.survey().takeover.load > 0 {
			t.arrival = duringLoad
		}
		r.note(k, "the new owner has run %s", english.Plural(t.gate.after, "statement", ""))
		if t.readsCopy {
			r.startRead(k, old.next)
		}
	case sent > 0:
		t.arrival = whileWaiting
		r.isolation.blockedAt[t.cell] = sent
		r.note(k, "the new owner waits, presumably for a lock")
	default:
		t.missed = missNoWrites
	}

	t.senderWaited = !t.SenderLeft()
	switch {
	case t.Fate != faulttable.Late:
		r.breakConnection(t)
		r.awaitQuiet(k)
	case t.DatabaseLeft():
		t.missed = missAborted
	default:
		r.deliver(t, wait)
		// A statement that waits for a lock, or has one, takes effect in order with the load.
		t.racing = t.missed == "" && t.arrival != whileWaiting && t.Answered() && r.isInWrite(t.Phase)
	}
	gate.Release()
	r.poll(lockTime, func() bool { return served() || blocked() })
}

// startNewOwner sends the new owner's requests. It returns a function that reports whether they are
// over, and the name of that moment.
func (r *runner) startNewOwner(t *trial) (served func() bool, afterwards arrival) {
	k, via := t.key, t.owner.next
	if t.Meanwhile == faulttable.Takeover {
		return r.startTwoWrites(k, via).acknowledged, afterWrites
	}
	var done atomic.Bool
	r.background(func() {
		if t.createsKey() {
			r.attemptRequest(r.workload.read, k, via) // a key that does not exist may have any response
			done.Store(true)
		} else {
			done.Store(r.retry(r.workload.read, k, via) == nil)
		}
	})
	return done.Load, afterRead
}

// describeTakeovers says what the takeovers have put at risk.
func (r *runner) describeTakeovers() string {
	arrivals := r.countReached(func(t *trial) string { return string(t.arrival) })
	return "old statements met their fate in " + english.Plural(r.rounds, "takeover", "") + ": " + arrivals
}
