package faultapp

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// order says which statement of the old owner's write is held, and where the new owner waits for it.
type order struct {
	held statement
	gate gate
}

// gate is the statement at which the new owner stops, after it has run a number of others.
type gate struct {
	after int
	at    holdproxy.Position
}

// afterTwoWrites is a gate that the new owner never reaches, so it completes its writes first.
var afterTwoWrites = gate{math.MaxInt, holdproxy.Position{Named: math.MaxInt}}

// arrival is the moment at which a held statement has really reached the database.
type arrival int

const (
	afterWrites arrival = iota
	duringLoad
	duringWrite  // of a service without a load
	whileWaiting // presumably for a lock of the old owner's transaction
	notReached
	aborted // the database has closed the connection before, as after a timeout of the transaction
)

var arrivalTexts = [notReached]string{
	"after the new owner's writes", "during its load", "during its first write", "while it waited for a lock",
}

const (
	// ordersMax limits the orders of a round. Each takes a connection to the database.
	ordersMax = 16
	// A race is repeated until there were repeatsMin repeats and a response, or repeatsMax repeats.
	repeatsMin, repeatsMax = 2, 8
)

// takeover isolates owners until their keys have new ones, and then delivers their writes.
type takeover struct {
	*attempt
	fault   string
	isolate func(*instance)

	arrivals  [notReached]int
	rounds    int
	responses int // the rounds in which the old owner has responded to an overtaken write
	// lastAborted indicates that the database has aborted a write of the latest round.
	lastAborted bool
	// blockedAt has, for a held statement whose transaction has a lock, the number of the new owner's
	// statement that waits for it.
	blockedAt map[statement]int
	// preempted has the orders that were missed because berth activated the key without a request, as
	// for an alarm or an always-on identity.
	preempted []order
	// races has the orders in which a wrong acknowledgement does harm: the old write has arrived after
	// the new owner's writes, or between two statements of its load.
	races []order
}

// runEachOrder delivers each statement of a write after the new owner's writes, and then after each
// statement of the new owner's load.
func (t *takeover) runEachOrder() {
	t.blockedAt = map[statement]int{}
	statements, gates := t.writeStatements(), t.gates()
	var orders []order
	for _, s := range statements {
		orders = append(orders, order{s, afterTwoWrites})
	}
	t.runOrders(orders)
	if t.arrivals[afterWrites] == 0 && len(orders) > 1 {
		// The waits for the later statements may have used up the timeout of the first one's transaction.
		t.runOrders(orders[len(orders)-1:])
	}
	if t.arrivals[afterWrites] == 0 {
		why := "no write of the old owner arrived after a write of the new owner"
		if t.lastAborted {
			why += ", " + becauseAborted
		}
		t.fail(errors.New(why))
	}

	orders = nil
	for _, s := range statements {
		blockedAt, locks := t.blockedAt[s]
		for _, g := range gates {
			if !locks || g.after < blockedAt {
				orders = append(orders, order{s, g})
			}
		}
	}
	t.runOrders(orders)
}

// gates returns a gate after each statement of a load. A service without a load reads in each write,
// so it gets gates between the statements of its first write.
func (t *takeover) gates() (gates []gate) {
	all := t.surveyTakeover().all
	statements := t.loadStatements()
	if len(statements) == 0 {
		statements = t.choose(all, "a write")
	}
	for _, s := range statements {
		if s.number < len(all) {
			gates = append(gates, gate{s.number, all[s.number]})
		}
	}
	return gates
}

// runOrders runs rounds until each order was reached, or is reported as not tested.
func (t *takeover) runOrders(orders []order) {
	for idle := 0; len(orders) > 0 && !t.decided(); {
		round := orders
		if idle > 0 {
			round = orders[:1] // the others may have used up the timeout of its transaction
		}
		left := slices.Concat(t.runRound(round), orders[len(round):])
		if idle++; len(left) < len(orders) {
			idle = 0
		}
		abortedAlone := len(round) == 1 && t.lastAborted
		if abortedAlone || idle == holdTriesMax {
			missing := left[0].held
			t.noteUnreached(missing, abortedAlone)
			left, idle = slices.DeleteFunc(left, func(o order) bool { return o.held == missing }), 0
		}
		orders = left
	}
}

func (t *takeover) noteUnreached(s statement, wasAborted bool) {
	if !wasAborted {
		t.noteMissing(s, "a write")
		return
	}
	t.noteUntested(fmt.Sprintf("a late statement %d of a write, %s", s.number, becauseAborted))
}

const becauseAborted = "because the database closed its connection first: " +
	"for the test, raise the timeout of idle transactions, or lower --lease"

// repeatPreempted gives each preempted order a round of its own, in which no load can precede it.
func (t *takeover) repeatPreempted() {
	for _, o := range t.preempted {
		if !t.decided() {
			t.runRound([]order{o})
		}
	}
}

// repeatRaces repeats the orders in which a wrong acknowledgement does harm. When an owner resumes, its
// response races with its check of the lease, which cancels the request.
func (t *takeover) repeatRaces() {
	orders := slices.Clone(t.races)
	for n := 0; n < repeatsMax && len(orders) > 0 && !t.decided(); n++ {
		if n >= repeatsMin && t.responses > 0 {
			return
		}
		left := t.runRound(orders)
		// The orders that did not fit into this round come first in the next.
		orders = append(left, slices.DeleteFunc(orders, func(o order) bool { return slices.Contains(left, o) })...)
	}
}

// runRound isolates one owner, with a key for each order. It returns the orders that it did not reach.
func (t *takeover) runRound(orders []order) (left []order) {
	var statements []statement
	for _, o := range orders[:min(len(orders), ordersMax)] {
		statements = append(statements, o.held)
	}
	t.lastAborted = false
	old, keys := t.ownedKeys(len(statements))
	held := t.holdAll(old, keys, statements)
	if len(held) == 0 {
		t.heal()
		return slices.Clone(orders)
	}
	t.rounds++
	keys = keys[:min(len(keys), len(held)+1)] // the others have had no write since their first
	// A gate stops the new owner. Only one may exist at a time, because keys may share a connection.
	trap := t.closeGate(held[0], orders[0])
	t.isolate(old)
	t.noteAll(keys, "%s %s", old.name, t.fault)
	t.await("the lease to expire", t.stepTimeout(), func() bool { return t.ownerOf(keys[0]) != old })
	t.noteAll(keys, "the lease of %s has expired", old.name)

	var awaited []*heldWrite // the overtaken writes whose senders still waited for the database
	for i, w := range held {
		if i > 0 {
			trap = t.closeGate(w, orders[i])
		}
		when, senderWaited := t.overtake(w, trap, orders[i])
		t.startRead(w.key, old)
		if when == notReached || when == aborted {
			t.lastAborted = t.lastAborted || when == aborted
			left = append(left, orders[i])
			continue
		}
		t.arrivals[when]++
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

// noteRace records an order for repeatRaces. A statement that waits for the new owner's lock is no
// race, because it takes effect only after the load.
func (t *takeover) noteRace(o order, when arrival, answered bool) {
	insideLoad := when == duringLoad && o.gate.after < t.surveyTakeover().load
	between := (insideLoad || when == duringWrite) && answered
	if (when == afterWrites || between) && !slices.Contains(t.races, o) {
		t.races = append(t.races, o)
	}
}

// closeGate returns a trap for the new owner's first statement that must follow the old owner's.
func (t *takeover) closeGate(w *heldWrite, o order) *holdproxy.Trap {
	w.key.watch.Follow()
	trap, inTime := w.key.watch.Trap(w.owner.others, w.begin, o.gate.at)
	if !inTime {
		t.preempted = append(t.preempted, o)
	}
	return trap
}

// overtake lets the new owner run up to the gate, and then delivers the old owner's statement.
func (t *takeover) overtake(w *heldWrite, gate *holdproxy.Trap, o order) (when arrival, senderWaited bool) {
	k, old := w.key, w.owner
	acknowledged := t.startTwoWrites(k, old.next)
	blocked := func() bool { return k.watch.Blocked(old.others, lockTime) }
	t.poll(2*reactionTime, func() bool { return acknowledged() || gate.Caught() || blocked() })
	wait := lockTime
	switch sent := len(k.watch.Trace(old.others, w.begin)); {
	case acknowledged():
		when, wait = afterWrites, reactionTime
	case gate.Caught():
		when = duringWrite
		if t.surveyTakeover().load > 0 {
			when = duringLoad
		}
		t.note(k, "the new owner has run %s", english.Plural(o.gate.after, "statement", ""))
		t.startRead(k, old.next)
	case sent > 0:
		when, t.blockedAt[o.held] = whileWaiting, sent
		t.note(k, "the new owner waits, presumably for a lock")
	default:
		when = notReached
	}
	senderWaited = !w.SenderLeft()
	if w.DatabaseLeft() {
		when = aborted
	} else {
		t.deliver(w, wait)
	}
	t.noteRace(o, when, w.Answered())
	gate.Release()
	t.poll(lockTime, func() bool { return acknowledged() || blocked() })
	return when, senderWaited
}

func (t *takeover) risk() string {
	var counts []count
	for when, n := range t.arrivals {
		counts = append(counts, count{n, arrivalTexts[when]})
	}
	return fmt.Sprintf("old writes arrived: %s; the old owner could respond in %d of %s",
		strings.Join(nonZero(counts...), ", "), t.responses, english.Plural(t.rounds, "takeover", ""))
}
