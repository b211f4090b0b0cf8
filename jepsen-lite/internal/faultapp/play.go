package faultapp

import (
	"github.com/berth/berth/internal/faulttable"
)

// playAtOwner plays the fate of a statement whose sender keeps its lease.
func (r *runner) playAtOwner(t *trial) {
	k := t.key
	var writes *writer
	switch t.Meanwhile {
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
	case faulttable.ReadWaits:
		// A write may repair what a failed load has left in memory, so a read comes first.
		r.attemptRequest(r.workload.read, k, t.owner.next)
		fallthrough
	case faulttable.WritesFollow:
		writes = r.startTwoWrites(k, t.owner.next)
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
	breaksNothing := trials[0].Fate == faulttable.Late && r.isolation == nil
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
