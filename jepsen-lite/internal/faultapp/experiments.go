package faultapp

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/appcheck"
)

// experiment is a script that returns what it has put at risk.
type experiment struct {
	name   string
	script func(*attempt) string
	// needsStatements marks an experiment that proves nothing unless it can delay a write.
	needsStatements bool
}

// experiments has the simple ones first, because their violations have fewer possible causes.
var experiments = []experiment{
	{name: "concurrent", script: concurrent},
	{name: "move", script: moveAndReturn},
	{name: "kill", script: kill},
	{name: "reset", script: reset, needsStatements: true},
	{name: "partition", script: partition, needsStatements: true},
	{name: "freeze", script: freeze, needsStatements: true},
	{name: "deploy", script: deploy},
}

// Names returns the names of the experiments, in the order in which they run.
func Names() (names []string) {
	for _, e := range experiments {
		names = append(names, e.name)
	}
	return names
}

// concurrent lets writes race a held statement or its response, and six more hit a new key.
func concurrent(a *attempt) string {
	// This comes before the survey, in which a second worker process would look like a bad move.
	if readTogether(a); a.decided() {
		return ""
	}
	r := &runner{attempt: a}
	r.run(a.cellsOf(faulttable.Of(a.name)...), 0)
	r.noteUnreached()
	_, loaded := a.ownedKey()
	fresh := a.newKey()
	a.startSixWrites(loaded, a.cluster.instances...)
	a.startSixWrites(fresh, a.cluster.instances...)
	a.heal()
	if a.workload.hasRead() {
		a.read(loaded, fresh) // the owner's copies
	}
	a.readStored(loaded, fresh)
	return "6 writes at once hit a loaded key, a new one, and " + english.Plural(len(r.reached), "key", "") + " with a held statement"
}

// readTogether alternates a write with six reads at once. Requests that run one at a time reuse one
// connection to the service, and so never reach the copy of a second worker process.
func readTogether(a *attempt) {
	const rounds, reads = 6, 6
	if !a.workload.hasRead() {
		return
	}
	owner, k := a.ownedKey()
	for range rounds {
		a.note(k, appcheck.StepReads)
		for range reads {
			a.startRead(k, owner)
		}
		a.heal()
		a.write(k, owner)
	}
}

// moveAndReturn lets keys leave, change and return. The first request at an owner may repair its old
// copy, so one key is read first, and one is written first.
func moveAndReturn(a *attempt) string {
	requests := a.workload.requests()
	for _, first := range requests {
		owner, k := a.ownedKey()
		a.read(k) // it may fill a cache
		for _, to := range []*instance{owner.next, owner} {
			a.move(k, to)
			if first != a.workload.write {
				a.read(k)
			}
			a.write(k, to)
			a.read(k)
		}
	}
	return english.Plural(len(requests), "key", "") + " left an instance, changed, and came back"
}

// lostInKill is the fault of a write whose sender is killed.
var lostInKill = &faulttable.Row{Phase: faulttable.Write, Fate: faulttable.Discarded}

// kill kills an owner with all its processes, and discards each statement of a write, each for another key.
func kill(a *attempt) string {
	var cells []cell
	for _, s := range a.statementsOf(faulttable.Write) {
		cells = append(cells, cell{Row: lostInKill, statement: s, gate: noGate})
	}
	owner, trials := a.prepareTrials(cells)
	last := a.keyOf(owner)
	held := a.holdAll(owner, trials)
	if len(held) == 0 && len(trials) > 0 {
		// The last statement may be one that only some writes have.
		if held = a.holdAll(owner, trials[len(trials)-1:]); len(held) == 0 {
			a.fail(errNothingHeld)
		}
	}
	for _, t := range held {
		a.startRead(t.key, owner)
	}
	a.sleep(raceTime)
	// A service that saves at intervals has the least time for this write.
	a.poll(raceTime, a.background(func() { a.send(a.workload.write, last, owner) }))
	a.fail(owner.kill())
	for _, t := range held {
		t.Discard()
	}
	keys := append(keysOf(trials), last)
	a.noteAll(keys, "%s is killed, and what it has in flight is lost", owner.name)
	a.awaitInstances()
	a.read(keys...)
	return fmt.Sprintf("the owner of %s was killed with %s in flight",
		english.Plural(len(keys), "key", ""), english.Plural(len(held), "write", ""))
}

// reset breaks a database connection in each statement that the service sends for a key.
func reset(a *attempt) string {
	r := &runner{attempt: a}
	r.run(a.cellsOf(faulttable.Of(a.name)...), 0)
	if !slices.ContainsFunc(r.reached, func(t *trial) bool { return t.Phase == faulttable.Write }) {
		a.fail(errNothingHeld)
	}
	r.noteUnreached()
	if a.repeatsValues {
		a.noteUntested("a write that is applied twice, because the response repeats values even without faults: " +
			"use a route that shows each value once")
	}
	return "connections broke: " + r.countReached(func(t *trial) string { return "in " + string(t.Phase) })
}

// partition cuts an owner off from berth while its statements are held.
func partition(a *attempt) string {
	r := &runner{attempt: a, isolation: &isolation{text: "is cut off from berth", apply: func(in *instance) { in.link.Cut() }}}
	r.runTakeovers()
	r.noteUnreached()
	return r.describeTakeovers()
}

// freeze is like partition, but stops the owner's process group. An agent's service keeps running.
func freeze(a *attempt) string {
	stop := func(in *instance) { in.signal(syscall.SIGSTOP) }
	r := &runner{attempt: a, isolation: &isolation{text: "is frozen", apply: stop, races: &races{}}}
	r.runTakeovers()
	decided := r.repeatRaces()
	r.noteUnreached()
	return r.describeTakeovers() + "; " + decided
}

// deploy replaces an owner under load. It moves no key, so a service that saves only on SIGTERM passes.
func deploy(a *attempt) string {
	const writes, interval = 12, 30 * time.Millisecond
	owner := a.nextOwner()
	keys := []*key{a.keyOf(owner), a.keyOf(owner), a.keyOf(owner)}
	for i, k := range keys {
		a.background(func() {
			for range writes {
				a.send(a.workload.write, k, a.cluster.instances[i])
				a.sleep(interval)
			}
		})
	}
	a.sleep(3 * interval)
	a.noteAll(keys, "%s gets SIGTERM", owner.name)
	owner.signal(syscall.SIGTERM)
	a.await(owner.name+" to exit after SIGTERM", startTimeout, owner.gone)
	a.awaitInstances()
	a.read(keys...)
	return "the owner of 3 busy keys was replaced"
}
