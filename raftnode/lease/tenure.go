package lease

import "time"

// Tenure is the read-lease state of one uninterrupted period of leadership. It starts with empty
// tables when the leader's Start entry commits (S1).
//
// A Tenure is not safe for concurrent use. The caller must guard grants, acknowledgements and the
// barrier with a single lock (S6).
type Tenure struct {
	// Term is the Raft term of the tenure.
	Term uint64
	// Start is the log index of the tenure's Start entry.
	Start uint64
	// Begun is when the leader learned that its Start entry had committed.
	Begun Instant

	readLease time.Duration // zero disables read leases
	waitUntil Instant       // when the leases of previous leaders have expired (S3)
	waited    bool          // waitUntil has passed; stays set if the clock jumps backward
	barrier   uint64
	holders   holderTable
	removals  pendingRemovals
}

// Started describes a committed Start entry.
type Started struct {
	// Term and Index are the entry's position in the log.
	Term, Index uint64
	// Barrier is the replicated barrier as of that entry.
	Barrier uint64
	// FormerReadLease is the longest read lease that a previous leader may have granted and that
	// may still be valid. If it is zero, the new leader does not have to wait.
	FormerReadLease time.Duration
	// MaxReadLease is the larger of FormerReadLease and the length that this entry announces.
	MaxReadLease time.Duration
	// ReadLease is the length of the read leases that this tenure grants. It is capped at
	// MaxReadLease, because the next leader only waits for the announced length. If it is zero, the
	// tenure grants none and every linearizable read needs a leadership check.
	ReadLease time.Duration
}

// Begin starts a tenure. The barrier stays fixed until the leases of previous leaders, of length
// s.FormerReadLease, have expired (S3). A length that a later leader announces needs no wait,
// because the barrier does not move once that leader's entries are published (S6).
func Begin(s Started, now Instant) *Tenure {
	return &Tenure{
		Term: s.Term, Start: s.Index, Begun: now, readLease: min(s.ReadLease, s.MaxReadLease),
		waitUntil: now.Add(Stretch(s.FormerReadLease)), barrier: s.Barrier,
	}
}

// Barrier advances and returns the barrier: the log index up to which removals are visible on every
// server that can serve reads. index and term identify the latest command that this server has
// published. A returned barrier remains valid forever, in every term.
//
// Once the leases of previous leaders have expired, the barrier is the lowest index published by
// this server and by all lease holders. It only advances while term is the tenure's term (S6). A
// leader that has been deposed without noticing applies its successor's removals, and must not
// report them as complete.
//
// Barrier takes constant time unless a record has changed or expired.
func (t *Tenure) Barrier(now Instant, index, term uint64) uint64 {
	t.waited = t.waited || now >= t.waitUntil
	if t.waited && term == t.Term {
		t.barrier = max(t.barrier, min(index, t.holders.lowest(now)))
		t.removals.dropThrough(t.barrier)
	}
	return t.barrier
}

// WaitLeft returns how much longer the barrier stays fixed while the leases of previous leaders
// expire (S3).
func (t *Tenure) WaitLeft(now Instant) time.Duration {
	if t.waited {
		return 0
	}
	return max(0, t.waitUntil.Sub(now))
}

// Own returns the leader's own read lease, after a leadership check that was proposed at t0 (S8).
// ok is false if read leases are disabled.
//
// The floor is the Start entry, which rejects a read that loaded its state before the election. The
// lease needs no record, because the barrier never passes the index that this server has published.
func (t *Tenure) Own(t0 Instant) (l Lease, ok bool) {
	if t.readLease <= 0 {
		return Lease{}, false
	}
	return Lease{Expiry: t0.Add(t.readLease), Floor: t.Start}, true
}

// Back adjusts the tenure after this server's clock has jumped backward by the given duration.
// Every deadline keeps its remaining time, so no lease expires early.
func (t *Tenure) Back(by time.Duration) {
	t.waitUntil = t.waitUntil.Add(-by)
	t.holders.shiftBack(by)
	t.removals.shiftBack(by)
}
