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

// concurrent lets six writes race a held one, and six more hit a new key.
func concurrent(a *attempt) string {
	owner, loaded := a.ownedKey()
	fresh := a.newKey()
	held := a.hold(loaded, owner)
	for _, k := range []*key{loaded, fresh} {
		a.note(k, "6 writes start at once")
		for i := range 6 {
			a.background(func() { a.write(k, a.cluster.instances[i%len(a.cluster.instances)]) })
		}
	}
	a.sleep(raceTime)
	if held.Caught() {
		a.deliver(held, lockTime)
	}
	a.heal()
	if a.workload.hasRead() {
		a.read(loaded, fresh)
	}
	a.readStored(loaded, fresh)
	if !held.Caught() {
		return "6 writes at once hit a loaded key, and 6 a new one; none was held"
	}
	return "6 writes raced a held one, and 6 hit a new key at once"
}

// moveAndReturn lets a key leave, change and return.
func moveAndReturn(a *attempt) string {
	owner, k := a.ownedKey()
	for _, to := range []*instance{owner.next, owner} {
		a.move(k, to)
		a.write(k, to)
		a.read(k)
	}
	return "a key left an instance, changed, and came back"
}

// kill kills an owner with all its processes, and discards a held write.
func kill(a *attempt) string {
	owner, keys := a.ownedKeys(2)
	held := a.hold(keys[0], owner)
	a.startRead(keys[0], owner)
	a.poll(raceTime, held.responded)
	// A service that saves at intervals has the least time for this write.
	a.poll(raceTime, a.background(func() { a.send(a.workload.write, keys[1], owner) }))
	a.fail(owner.kill())
	held.Discard()
	a.noteAll(keys, "%s is killed, and what it has in flight is lost", owner.name)
	a.awaitInstances()
	a.read(keys...)
	if !held.Caught() {
		return "the owner of 2 keys was killed; no write was held"
	}
	return "the owner of 2 keys was killed with a write in flight"
}

// reset breaks a database connection: in a write that is lost, in one that arrives after two later
// writes, and in each statement of a load.
func reset(a *attempt) string {
	resetLostWrite(a)
	arrival := resetLateWrite(a)
	loads := a.loadStatements()
	for nth := 1; nth <= loads; nth++ {
		resetLoad(a, nth)
	}
	return fmt.Sprintf("connections broke in %s, in a write that was lost, and in one that arrived %s",
		english.Plural(loads, "load", ""), arrival)
}

func resetLostWrite(a *attempt) {
	owner, k := a.ownedKey()
	held := a.hold(k, owner)
	a.note(k, "that connection breaks, and the statement is lost")
	held.Discard()
	a.readStored(k)
}

func resetLateWrite(a *attempt) (arrival string) {
	owner, k := a.ownedKey()
	held := a.hold(k, owner)
	a.note(k, "that connection breaks, but the statement is still in flight")
	held.Disconnect()
	a.poll(lockTime, held.responded)
	// The writes go through another instance, because the owner may exit after such an error.
	acknowledged := a.startTwoWrites(k, owner.next)
	a.poll(reactionTime+a.config.Lease, func() bool { return acknowledged() || k.watch.Blocked(anyInstance, lockTime) })
	arrival = "while later ones waited"
	if acknowledged() {
		arrival = "after 2 later ones"
	}
	a.deliver(held, reactionTime)
	a.readStored(k)
	return arrival
}

func resetLoad(a *attempt, nth int) {
	owner, k := a.ownedKey()
	trap := k.watch.Trap(owner.others, nth)
	a.background(func() {
		a.requestMove(k, owner.next)
		a.send(a.workload.write, k, owner.next)
	})
	a.await(fmt.Sprintf("statement %d of a load", nth), 2*reactionTime, trap.Caught)
	a.note(k, "the key moves, and a connection breaks in statement %d of its load", nth)
	trap.Discard()
	a.readStored(k)
}

// partition cuts an owner off from berth while its writes are held, and delivers them in each order.
func partition(a *attempt) string {
	t := &takeover{attempt: a, fault: "is cut off from berth", isolate: func(in *instance) { in.link.Cut() }}
	t.runEachOrder()
	return t.risk()
}

// freeze is like partition, but stops the owner's process group. An agent's service keeps running.
func freeze(a *attempt) string {
	t := &takeover{attempt: a, fault: "is frozen", isolate: func(in *instance) { in.signal(syscall.SIGSTOP) }}
	t.runEachOrder()
	t.repeatPreempted()
	t.repeatRace()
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
