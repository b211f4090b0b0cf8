package faultapp

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// order says which statement of the old owner's write is held, and after how many statements of the
// new owner it arrives.
type order struct{ held, after int }

// afterTwoWrites is an order.after that the new owner never reaches, so it completes its writes first.
const afterTwoWrites = 1 << 20

// arrival is the moment at which a held statement has really reached the database.
type arrival int

const (
	afterWrites arrival = iota
	duringLoad
	whileWaiting // presumably for a lock of the old owner's transaction
	afterAbort   // the database has closed the connection, as after a timeout of the transaction
	notReached
)

var arrivalTexts = [notReached]string{"after the new owner's writes", "during its load", "while it waited", "on a closed connection"}

const (
	// idleRoundsMax limits the rounds that reach no order.
	idleRoundsMax = 3
	// A race is repeated until there were roundsMin rounds and a response, or roundsMax rounds.
	roundsMin, roundsMax = 3, 10
)

// takeover isolates owners until their keys have new ones, and then delivers their writes.
type takeover struct {
	*attempt
	fault   string
	isolate func(*instance)

	arrivals  [notReached]int
	rounds    int
	responses int // the rounds in which the old owner has responded to an overtaken write
	overtaken int // the last statement of a write that the new owner's writes can overtake
	// preempted has the orders that were missed because berth activated the key without a request, as
	// for an alarm or an always-on identity.
	preempted []order
	// insideLoad has the orders in which the old write has arrived between two statements of a load.
	insideLoad []order
}

// runEachOrder delivers each statement of a write after the new owner's writes, and the last one also
// after each statement of the new owner's load.
func (t *takeover) runEachOrder() {
	var orders []order
	for nth := 1; nth < min(t.writeStatements, statementsMax); nth++ {
		orders = append(orders, order{nth, afterTwoWrites})
	}
	orders = append(orders, order{t.writeStatements, afterTwoWrites})
	for n := range t.loadStatements() {
		orders = append(orders, order{t.writeStatements, n + 1})
	}
	for idle := 0; len(orders) > 0 && !t.decided(); {
		left := t.runRound(orders)
		if len(left) == len(orders) {
			idle++
		}
		if idle == idleRoundsMax {
			t.fail(fmt.Errorf("%s of statements could not be reached", english.Plural(len(left), "order", "")))
		}
		orders = left
	}
	if t.arrivals[afterWrites] == 0 {
		t.fail(errors.New("no write of the old owner arrived after a write of the new owner"))
	}
}

// repeatPreempted gives each preempted order a round of its own, in which no load can precede it.
func (t *takeover) repeatPreempted() {
	for _, o := range t.preempted {
		if !t.decided() {
			t.runRound([]order{o})
		}
	}
}

// repeatRace repeats the orders in which a wrong acknowledgement does harm. When an owner resumes, its
// response races with its check of the lease, which cancels the request.
func (t *takeover) repeatRace() {
	orders := append([]order{{t.overtaken, afterTwoWrites}}, t.insideLoad...)
	for t.rounds < roundsMax && !t.decided() {
		if t.rounds >= roundsMin && t.responses > 0 {
			return
		}
		t.runRound(orders)
	}
}

func (t *takeover) decided() bool { return t.failed() || t.check() != nil }

// runRound isolates one owner, with a key for each order. It returns the orders that it did not reach.
func (t *takeover) runRound(orders []order) (left []order) {
	t.rounds++
	old, keys := t.ownedKeys(len(orders))
	held := t.holdAll(old, keys, orders)
	if len(held) == 0 {
		t.heal()
		return orders
	}
	// A gate stops the new owner. Only one may exist at a time, because keys may share a connection.
	gate := t.newGate(old, held[0], orders[0])
	t.isolate(old)
	t.noteAll(keys, "%s %s", old.name, t.fault)
	t.await("the lease to expire", t.stepTimeout(), func() bool { return t.ownerOf(keys[0]) != old })
	t.noteAll(keys, "the lease of %s has expired", old.name)

	var awaited []*heldWrite // the overtaken writes whose senders still waited for the database
	for i, w := range held {
		if i > 0 {
			gate = t.newGate(old, w, orders[i])
		}
		when, senderWaited := t.overtake(old, w, gate, orders[i].after)
		t.startRead(w.key, old)
		if when == notReached {
			left = append(left, orders[i])
			continue
		}
		t.arrivals[when]++
		if when == afterWrites {
			t.overtaken = max(t.overtaken, orders[i].held)
		}
		if when == duringLoad && orders[i].after < t.knownLoadStatements {
			t.insideLoad = append(t.insideLoad, orders[i])
		}
		if when == afterWrites && senderWaited {
			awaited = append(awaited, w)
		}
	}
	t.noteAll(keys, "%s is back", old.name)
	t.readStored(keys...)
	if slices.ContainsFunc(awaited, func(w *heldWrite) bool { return w.response.fromService() }) {
		t.responses++
	}
	return append(left, orders[len(held):]...)
}

// holdAll holds a write of each key, or of as many as the service's pool of connections allows.
func (t *takeover) holdAll(old *instance, keys []*key, orders []order) (held []*heldWrite) {
	wait := reactionTime
	for i, k := range keys {
		w, ok := t.tryHold(k, old, orders[i].held, wait)
		if !ok {
			break
		}
		w.foreign = k.watch.Count(old.others)
		held = append(held, w)
		wait = raceTime // the service's timeout for the first write is now running
	}
	return held
}

func (w *heldWrite) newOwnerStatements(old *instance) int {
	return w.key.watch.Count(old.others) - w.foreign
}

// newGate returns a trap for the new owner's first statement that must follow the old owner's.
func (t *takeover) newGate(old *instance, w *heldWrite, o order) *holdproxy.Trap {
	remaining := o.after - w.newOwnerStatements(old)
	if remaining < 0 {
		t.preempted = append(t.preempted, o)
	}
	return w.key.watch.Trap(old.others, remaining+1)
}

// overtake lets the new owner run a number of statements, and then delivers the old owner's.
func (t *takeover) overtake(old *instance, w *heldWrite, gate *holdproxy.Trap, after int) (when arrival, senderWaited bool) {
	k := w.key
	acknowledged := t.startTwoWrites(k, old.next)
	blocked := func() bool { return k.watch.Blocked(old.others, lockTime) }
	t.poll(2*reactionTime, func() bool { return acknowledged() || gate.Caught() || blocked() })
	wait := lockTime
	switch {
	case acknowledged():
		when, wait = afterWrites, reactionTime
	case gate.Caught():
		when = duringLoad
		t.note(k, "the new owner has run %s", english.Plural(after, "statement", ""))
	case w.newOwnerStatements(old) > 0:
		when = whileWaiting
		t.note(k, "the new owner waits, presumably for a lock")
	default:
		when = notReached
	}
	senderWaited = !w.SenderLeft()
	if w.DatabaseLeft() {
		when = afterAbort
	} else {
		t.deliver(w, wait)
	}
	gate.Release()
	t.poll(lockTime, func() bool { return acknowledged() || blocked() })
	return when, senderWaited
}

func (t *takeover) risk() string {
	var parts []string
	for when, n := range t.arrivals {
		if n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", arrivalTexts[when]))
		}
	}
	return fmt.Sprintf("old writes arrived: %s; the old owner could respond in %d of %s",
		strings.Join(parts, ", "), t.responses, english.Plural(t.rounds, "takeover", ""))
}
