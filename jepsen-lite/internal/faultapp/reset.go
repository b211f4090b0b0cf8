package faultapp

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// reset breaks a database connection in each statement of a write, which is lost or arrives after two
// later writes, and in each statement of a load.
func reset(a *attempt) string {
	var lost, overtaken, awaited, loads int
	for _, s := range a.writeStatements() {
		if a.decided() {
			break
		}
		held := a.hold(s)
		if held == nil {
			continue
		}
		resetLostWrite(a, held)
		lost++
		if held = a.hold(s); held == nil {
			continue
		}
		if resetLateWrite(a, held) {
			overtaken++
		} else {
			awaited++
		}
	}
	if lost == 0 {
		a.fail(errNothingHeld)
	}
	for _, s := range a.loadStatements() {
		for _, first := range a.workload.requests() {
			if !a.decided() && resetLoad(a, s, first) {
				loads++
			}
		}
	}
	return "connections broke in " + strings.Join(nonZero(
		count{loads, english.PluralWord(loads, "load", "")},
		count{lost, english.PluralWord(lost, "write that was lost", "writes that were lost")},
		count{overtaken, "that arrived after 2 later ones"},
		count{awaited, "that arrived while later ones waited"},
	), ", ")
}

// count says how often something has happened.
type count struct {
	n    int
	what string
}

func nonZero(counts ...count) (texts []string) {
	for _, c := range counts {
		if c.n > 0 {
			texts = append(texts, fmt.Sprint(c.n, " ", c.what))
		}
	}
	return texts
}

func resetLostWrite(a *attempt, held *heldWrite) {
	k := held.key
	a.note(k, "that connection breaks, and the statement is lost")
	held.Discard()
	a.awaitInstances()
	if a.workload.hasRead() { // the copy in memory may show the lost write
		a.attemptRequest(a.workload.read, k, held.owner)
	}
	a.readStored(k)
}

// resetLateWrite reports whether two later writes have overtaken the held one.
func resetLateWrite(a *attempt, held *heldWrite) (overtaken bool) {
	k := held.key
	a.note(k, "that connection breaks, but the statement is still in flight")
	held.Disconnect()
	a.poll(lockTime, held.responded)
	// The writes go through another instance, because the owner may exit after such an error.
	acknowledged := a.startTwoWrites(k, held.owner.next)
	a.poll(reactionTime+a.config.Lease, func() bool { return acknowledged() || k.watch.Blocked(anyInstance, lockTime) })
	overtaken = acknowledged()
	a.deliver(held, reactionTime)
	a.readStored(k)
	return overtaken
}

// resetLoad breaks a load, and uses whatever it has left in memory before the key moves again. The
// first request may repair that copy, so the caller tries both. It reports whether the statement came.
func resetLoad(a *attempt, s statement, first *template) bool {
	for range holdTriesMax {
		old, k := a.ownedKey()
		owner := old.next
		k.watch.Follow()
		trap, _ := k.watch.Trap(old.others, k.watch.Mark(), s.at) // if it is too late, the trap stays empty
		a.background(func() {
			a.requestMove(k, owner)
			a.send(a.workload.write, k, owner)
		})
		if !a.poll(2*reactionTime, trap.Caught) {
			continue
		}
		a.note(k, "the key moves, and statement %d of its load is held", s.number)
		if first != a.workload.write {
			a.poll(raceTime, a.startRead(k, owner))
		}
		a.note(k, "that connection breaks, and the statement is lost")
		trap.Discard()
		a.awaitInstances()
		for _, t := range []*template{first, a.workload.write, a.workload.read} {
			a.attemptRequest(t, k, owner)
		}
		a.readStored(k)
		return true
	}
	a.heal()
	a.noteMissing(s, "a load")
	return false
}
