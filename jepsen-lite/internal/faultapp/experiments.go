package faultapp

import (
	"fmt"
	"syscall"
	"time"

	"github.com/dustin/go-humanize/english"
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

// concurrent lets six writes race each statement of a held one, and six more hit a new key.
func concurrent(a *attempt) string {
	raced := 0
	for _, s := range a.writeStatements() {
		if a.decided() {
			break
		}
		if held := a.hold(s); held != nil {
			a.startSixWrites(held.key)
			a.sleep(raceTime)
			a.deliver(held, lockTime)
			a.readCopyAndStored(held.key)
			raced++
		}
	}
	_, loaded := a.ownedKey()
	fresh := a.newKey()
	a.startSixWrites(loaded)
	a.startSixWrites(fresh)
	a.readCopyAndStored(loaded, fresh)
	return "6 writes at once hit a loaded key, a new one, and " + english.Plural(raced, "key", "") + " with a held write"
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

// kill kills an owner with all its processes, and discards each statement of a write, each for another key.
func kill(a *attempt) string {
	statements := a.writeStatements()
	owner, keys := a.ownedKeys(len(statements) + 1)
	held := a.holdAll(owner, keys, statements)
	if len(held) == 0 && len(statements) > 0 {
		// The last statement may be one that only some writes have.
		held = a.holdAll(owner, keys, statements[len(statements)-1:])
		if len(held) == 0 {
			a.fail(errNothingHeld)
		}
	}
	for _, w := range held {
		a.startRead(w.key, owner)
	}
	a.sleep(raceTime)
	// A service that saves at intervals has the least time for this write.
	a.poll(raceTime, a.background(func() { a.send(a.workload.write, keys[len(keys)-1], owner) }))
	a.fail(owner.kill())
	for _, w := range held {
		w.Discard()
	}
	a.noteAll(keys, "%s is killed, and what it has in flight is lost", owner.name)
	a.awaitInstances()
	a.read(keys...)
	return fmt.Sprintf("the owner of %s was killed with %s in flight",
		english.Plural(len(keys), "key", ""), english.Plural(len(held), "write", ""))
}

// partition cuts an owner off from berth while its writes are held, and delivers them in each interleaving.
func partition(a *attempt) string {
	t := &takeover{attempt: a, fault: "is cut off from berth", isolate: func(in *instance) { in.link.Cut() }}
	t.runEachInterleaving()
	return t.risk()
}

// freeze is like partition, but stops the owner's process group. An agent's service keeps running.
func freeze(a *attempt) string {
	t := &takeover{attempt: a, fault: "is frozen", isolate: func(in *instance) { in.signal(syscall.SIGSTOP) }}
	t.runEachInterleaving()
	t.repeatPreempted()
	t.repeatRaces()
	return t.risk()
}

// deploy replaces an owner under load. It moves no key, so a service that saves only on SIGTERM passes.
func deploy(a *attempt) string {
	const writes, interval = 12, 30 * time.Millisecond
	owner, keys := a.ownedKeys(len(a.cluster.instances))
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
