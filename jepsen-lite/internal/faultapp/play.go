package faultapp

import (
	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// playAtOwner plays the fate of a statement whose sender keeps its lease.
func (r *runner) playAtOwner(t *trial) {
	k := t.key
	var writes *writer
	switch t.Meanwhile {
	case faulttable.WritePasses:
		r.overtakeResponse(t)
		return
	case faulttable.WritesWait:
		// They avoid the owner's port, because the owner may exit after an error of its database.
		writes = r.startSixWrites(k, t.owner.next, t.owner.next.next)
		r.poll(raceTime, writes.acknowledged)
	case faulttable.ReadWaits:
		r.poll(raceTime, r.startRead(k, t.owner))
	}
	if t.Fate == faulttable.Late {
		r.deliver(t, lockTime)
		return
	}

	r.breakConnection(t)
	r.poll(lockTime, t.responded)
	switch t.Meanwhile {
	case faulttable.Nothing:
		return
	case faulttable.Reload:
		r.deliverAfterReload(t)
		return
	case faulttable.ReadWaits:
		// A write may repair what a failed load has left in memory, so a read comes first.
		r.attemptRequest(r.workload.read, k, t.owner.next)
		fallthrough
	case faulttable.WritesFollow:
		writes = r.startTwoWrites(k, t.owner.next)
	case faulttable.WriteFollows:
		writes = r.startWrites(k, 1, t.owner.next)
	}
	progressed := r.poll(reactionTime+r.config.Lease, func() bool {
		return writes.acknowledged() || k.watch.Blocked(anyInstance, lockTime)
	})
	writes.stop() // after an error of its database, a service may reject a key until that moves
	if t.Fate == faulttable.LateBroken {
		r.deliver(t, reactionTime)
		if !progressed {
			t.missed = missNoWrites
		}
	}
}

// overtakeResponse holds a statement's response until a write has passed it, or waits for it.
func (r *runner) overtakeResponse(t *trial) {
	k := t.key
	release := t.HoldResponses()
	defer release()
	r.deliver(t, lockTime)
	r.note(k, "its response is held")

	before := k.watch.Mark()
	write := r.startWrites(k, 1, t.owner)
	// A write that waits for the key's lock sends no statement.
	if r.poll(r.holdTime, func() bool { return k.watch.Mark() != before }) {
		r.poll(reactionTime, func() bool { return write.acknowledged() || k.watch.Blocked(anyInstance, lockTime) })
	}
	write.stop()
	r.note(k, "the response arrives")
}

// deliverAfterReload delivers a failed write's statement when the next write is about to run the same one.
// Both start from the same version then, so the database accepts the failed write and rejects the next.
func (r *runner) deliverAfterReload(t *trial) {
	k, limit := t.key, reactionTime+r.config.Lease
	// If the held transaction has a lock, nothing can come between, and the statement is delivered early.
	blocked := func() bool { return k.watch.Blocked(anyInstance, lockTime) }

	// A reload may be shorter than a new owner's load, so a read of the copy gets it out of the way.
	since, at := t.heldAt, r.positionAfterLoad(t.cell)
	readsFromCopy := r.workload.hasRead() && len(r.survey().traces[faulttable.Read]) == 0
	if t.Phase == faulttable.Write && readsFromCopy {
		reloaded := r.background(func() { r.attemptRequest(r.workload.read, k, t.owner.next) })
		r.poll(limit, func() bool { return reloaded() || blocked() })
		since, at = k.watch.Mark(), t.statement.at
	}
	gate, _ := k.watch.Trap(anyInstance, since, at) // it stays empty if the service has already repeated the write
	defer gate.Release()

	// A second write would store the owner's copy, and so repair the loss of the first.
	write := r.startWrites(k, 1, t.owner.next)
	progressed := r.poll(limit, func() bool { return gate.Caught() || write.acknowledged() || blocked() })
	write.stop()
	if !progressed {
		t.missed = missNoWrites
	}
	if gate.Caught() {
		r.note(k, "the next write waits, so that the held statement comes first")
	}
	r.deliver(t, lockTime)
}

// positionAfterLoad returns the position of a write's statement if a load precedes that write.
func (a *attempt) positionAfterLoad(c cell) holdproxy.Position {
	next := a.survey().takeover
	if i := next.load + c.statement.number - 1; c.Phase == faulttable.Write && i < len(next.all) {
		return next.all[i]
	}
	return c.statement.at // the positions of a first write include its load
}

// breakConnection gives the sender of a held statement an error.
func (r *runner) breakConnection(t *trial) {
	switch t.Fate {
	case faulttable.LateBroken:
		r.note(t.key, "that connection breaks, but the statement is still in flight")
		t.Disconnect()
	case faulttable.Discarded:
		r.note(t.key, "that connection breaks, and the statement is lost")
		t.Discard()
	case faulttable.ResponseLost:
		r.note(t.key, "that connection breaks, and the database's response is lost")
		t.Disconnect()
	}
}

// readResults reads the keys of a round, in such a way that no read or hook repairs them first.
func (r *runner) readResults(trials []*trial) {
	r.awaitInstances()
	for _, t := range trials {
		if t.readsCopy && r.workload.hasRead() {
			r.attemptRequest(r.workload.read, t.key, t.owner)
		}
	}
	// A service that stores its writes later may pass concurrent, whose cells break nothing.
	breaksNothing := !trials[0].Fate.BreaksConnection() && r.isolation == nil
	if breaksNothing || len(r.survey().traces[faulttable.Deactivation]) == 0 {
		r.readStored(keysOf(trials)...)
		return
	}
	// A move would save the owner's copy over a damaged value.
	r.unread = append(r.unread, keysOf(trials)...)
}

// readAfterCrash reads what the database has for the keys that no move could reveal.
func (r *runner) readAfterCrash() {
	keys := r.unread
	r.unread = nil
	if len(keys) == 0 || r.decided() {
		return
	}
	r.noteAll(keys, "all instances are killed, so that none can save its copy")
	r.fail(r.cluster.killInstances())
	r.awaitInstances()
	r.read(keys...)
}
