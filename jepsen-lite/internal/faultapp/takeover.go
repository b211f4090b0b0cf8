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

// interleaving is one way in which a late write of the old owner meets the new owner's statements. It says
// which statement of that write is held, and where the new owner waits for it.
//
// For example, the old owner's UPDATE is held, the new owner stops at a gate after the first SELECT of its
// load, the UPDATE reaches the database, and the new owner continues.
type interleaving struct {
	held statement
	gate gate
}

// gate is the statement at which the new owner stops, after it has run a number of others.
type gate struct {
	after int // the number of statements that it runs first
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
	// interleavingsMax limits the interleavings of a round. Each takes a connection to the database.
	interleavingsMax = 16
	// A race is repeated until there were repeatsMin repeats and a response, or repeatsMax repeats.
	repeatsMin, repeatsMax = 2, 8
)

// takeover isolates owners until their keys have new ones, and then delivers their writes. It works in
// rounds: a round isolates one owner, and tests one interleaving on each of several keys.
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
	// preempted has the interleavings that were missed because berth activated the key without a request,
	// as for an alarm or an always-on identity.
	preempted []interleaving
	// races has the interleavings in which a wrong acknowledgement does harm: the old write has arrived
	// after the new owner's writes, or between two statements of its load.
	races []interleaving
}

// runEachInterleaving delivers each statement of a write after the new owner's writes, and then
// after each statement of the new owner's load.
func (t *takeover) runEachInterleaving() {
	t.blockedAt = map[statement]int{}
	statements, gates := t.writeStatements(), t.gates()
	t.runAfterWrites(statements)
	t.runAtGates(statements, gates)
}

// runAfterWrites delivers each statement after the new owner's writes. The attempt fails if none arrives then.
func (t *takeover) runAfterWrites(statements []statement) {
	var pending []interleaving
	for _, s := range statements {
		pending = append(pending, interleaving{s, afterTwoWrites})
	}
	t.runInterleavings(pending)
	if t.arrivals[afterWrites] == 0 && len(pending) > 1 {
		// The waits for the later statements may have used up the timeout of the first one's transaction.
		t.runInterleavings(pending[len(pending)-1:])
	}
	if t.arrivals[afterWrites] == 0 {
		why := "no write of the old owner arrived after a write of the new owner"
		if t.lastAborted {
			why += ", " + becauseAborted
		}
		t.fail(errors.New(why))
	}
}

// runAtGates delivers each statement at each gate. It uses the locks that runAfterWrites has found.
func (t *takeover) runAtGates(statements []statement, gates []gate) {
	var pending []interleaving
	for _, s := range statements {
		blockedAt, locks := t.blockedAt[s]
		for _, g := range gates {
			// A new owner that waits for the held transaction's lock cannot reach a later gate.
			if !locks || g.after < blockedAt {
				pending = append(pending, interleaving{s, g})
			}
		}
	}
	t.runInterleavings(pending)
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

// runInterleavings runs rounds until each interleaving was reached, or is reported as not tested.
func (t *takeover) runInterleavings(pending []interleaving) {
	fruitless := 0 // the consecutive rounds that have reached no interleaving
	for len(pending) > 0 && !t.decided() {
		round := pending
		if fruitless > 0 {
			round = pending[:1] // the others may have used up the timeout of its transaction
		}
		left := slices.Concat(t.runRound(round), pending[len(round):])
		fruitless++
		if len(left) < len(pending) {
			fruitless = 0
		}
		abortedAlone := len(round) == 1 && t.lastAborted
		if abortedAlone || fruitless == holdTriesMax {
			missing := left[0].held
			t.noteUnreached(missing, abortedAlone)
			left = slices.DeleteFunc(left, func(iv interleaving) bool { return iv.held == missing })
			fruitless = 0
		}
		pending = left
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

// repeatPreempted gives each preempted interleaving a round of its own, in which no load can precede it.
func (t *takeover) repeatPreempted() {
	for _, iv := range t.preempted {
		if !t.decided() {
			t.runRound([]interleaving{iv})
		}
	}
}

// repeatRaces repeats the interleavings in which a wrong acknowledgement does harm. When an owner
// resumes, its response races with its check of the lease, which cancels the request.
func (t *takeover) repeatRaces() {
	pending := slices.Clone(t.races)
	for n := 0; n < repeatsMax && len(pending) > 0 && !t.decided(); n++ {
		if n >= repeatsMin && t.responses > 0 {
			return
		}
		left := t.runRound(pending)
		// The interleavings that did not fit into this round come first in the next.
		reached := slices.DeleteFunc(pending, func(iv interleaving) bool { return slices.Contains(left, iv) })
		pending = append(left, reached...)
	}
}

// runRound isolates one owner, with a key for each interleaving. It returns those that it did not reach.
func (t *takeover) runRound(pending []interleaving) (left []interleaving) {
	var statements []statement
	for _, iv := range pending[:min(len(pending), interleavingsMax)] {
		statements = append(statements, iv.held)
	}
	t.lastAborted = false
	old, keys := t.ownedKeys(len(statements))
	held := t.holdAll(old, keys, statements)
	if len(held) == 0 {
		t.heal()
		return slices.Clone(pending)
	}
	t.rounds++
	keys = keys[:min(len(keys), len(held)+1)] // the others have had no write since their first
	// A gate stops the new owner. Only one may exist at a time, because keys may share a connection.
	trap := t.closeGate(held[0], pending[0])
	t.isolate(old)
	t.noteAll(keys, "%s %s", old.name, t.fault)
	t.await("the lease to expire", t.stepTimeout(), func() bool { return t.ownerOf(keys[0]) != old })
	t.noteAll(keys, "the lease of %s has expired", old.name)

	var awaited []*heldWrite // the overtaken writes whose senders still waited for the database
	for i, w := range held {
		if i > 0 {
			trap = t.closeGate(w, pending[i])
		}
		when, senderWaited := t.overtake(w, trap, pending[i])
		t.startRead(w.key, old)
		if when == notReached || when == aborted {
			t.lastAborted = t.lastAborted || when == aborted
			left = append(left, pending[i])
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
	return append(left, pending[len(held):]...)
}

// noteRace records an interleaving for repeatRaces. A statement that waits for the new owner's lock
// is no race, because it takes effect only after the load.
func (t *takeover) noteRace(iv interleaving, when arrival, answered bool) {
	insideLoad := when == duringLoad && iv.gate.after < t.surveyTakeover().load
	between := (insideLoad || when == duringWrite) && answered
	if (when == afterWrites || between) && !slices.Contains(t.races, iv) {
		t.races = append(t.races, iv)
	}
}

// closeGate returns a trap for the new owner's first statement that must follow the old owner's.
func (t *takeover) closeGate(w *heldWrite, iv interleaving) *holdproxy.Trap {
	w.key.watch.Follow()
	trap, inTime := w.key.watch.Trap(w.owner.others, w.begin, iv.gate.at)
	if !inTime {
		t.preempted = append(t.preempted, iv)
	}
	return trap
}

// overtake lets the new owner run up to the gate, and then delivers the old owner's statement.
func (t *takeover) overtake(w *heldWrite, trap *holdproxy.Trap, iv interleaving) (when arrival, senderWaited bool) {
	k, old := w.key, w.owner
	acknowledged := t.startTwoWrites(k, old.next)
	blocked := func() bool { return k.watch.Blocked(old.others, lockTime) }
	t.poll(2*reactionTime, func() bool { return acknowledged() || trap.Caught() || blocked() })

	wait := lockTime
	switch sent := len(k.watch.Trace(old.others, w.begin)); {
	case acknowledged():
		when, wait = afterWrites, reactionTime
	case trap.Caught():
		when = duringWrite
		if t.surveyTakeover().load > 0 {
			when = duringLoad
		}
		t.note(k, "the new owner has run %s", english.Plural(iv.gate.after, "statement", ""))
		t.startRead(k, old.next)
	case sent > 0:
		when = whileWaiting
		t.blockedAt[iv.held] = sent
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
	t.noteRace(iv, when, w.Answered())
	trap.Release()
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
