package lease

import "time"

// Request is a server's request for a read lease.
type Request struct {
	// Holder is the incarnation of the requesting process: a nonzero random number chosen at
	// startup.
	Holder uint64
	// Name is the server's name. It is only used for display.
	Name string
	// Nonce is echoed in the [Grant].
	Nonce uint64
	// Index is the latest log index that the holder has published. It counts as an acknowledgement
	// (H4).
	Index uint64
}

// Grant is the leader's response to a successful [Request].
type Grant struct {
	// Nonce is the nonce of the request.
	Nonce uint64
	// ReadLease is the duration of the lease, measured from when the holder sent the request.
	ReadLease time.Duration
	// Floor is the log index that the holder must have published before it serves reads under the
	// lease.
	Floor uint64
}

// Refusal is the reason why a [Request] was rejected.
type Refusal uint8

// Reasons for rejecting a request. None means that the lease was granted.
const (
	None     Refusal = iota
	NoLeases         // read leases are disabled in this tenure
	Late             // the leadership check took longer than the lease would have lasted
	Behind           // the holder has delayed a removal for longer than Grace
	Full             // HoldersMax other holders have a lease
)

// String describes the refusal.
func (r Refusal) String() string {
	switch r {
	case None:
		return "none"
	case NoLeases:
		return "read leases are disabled"
	case Late:
		return "the leadership check took longer than the lease"
	case Behind:
		return "the server lags behind the leader"
	case Full:
		return "too many read-lease holders"
	}
	return "unknown"
}

// Grant grants a read lease. The caller must first commit a leadership check that it proposed at
// t0, after the request arrived. index is the latest index that this server has published.
//
// Grant records the lease before it returns, so the record exists before the response is sent (S4).
// If it rejects the request, only the acknowledgement in the request takes effect.
func (t *Tenure) Grant(r Request, t0 Instant, index uint64, now Instant) (Grant, Refusal) {
	t.Ack(r.Holder, r.Index, now)
	until := t0.Add(Stretch(t.readLease))
	switch {
	case t.readLease <= 0:
		return Grant{}, NoLeases
	case now >= until:
		return Grant{}, Late
	}
	if h := t.holders.live(r.Holder, now); h != nil && h.Low < t.removals.overdue(now) {
		return Grant{}, Behind
	}
	// The floor must not be below any barrier that has been used. The caller loads index before it
	// takes the lock, and a batch with a higher barrier may have been sealed in between.
	low, ok := t.holders.record(Record{Holder: r.Holder, Name: r.Name, Low: max(index, t.barrier), Until: until}, now)
	if !ok {
		return Grant{}, Full
	}
	return Grant{Nonce: r.Nonce, ReadLease: t.readLease, Floor: low}, None
}

// Ack records that a holder has published index. It is the only way to raise the Low of a live
// record, and so to advance the barrier past that holder (S5). It has no effect if this incarnation
// of the holder has no live record.
func (t *Tenure) Ack(holder, index uint64, now Instant) { t.holders.ack(holder, index, now) }

// Holders returns the records of all leases that may still be valid, sorted by name and then by
// incarnation.
func (t *Tenure) Holders(now Instant) []Record { return t.holders.list(now) }

// HeldBy returns the record that holds the barrier furthest below index, the latest index that this
// server has published. In a tie it returns the record that expires last. ok is false if no holder
// is below index.
func (t *Tenure) HeldBy(index uint64, now Instant) (r Record, ok bool) {
	return t.holders.heldBy(index, now)
}

// Removed records that this server has published a removal at index. It ignores an index that is
// not higher than that of the previous call.
func (t *Tenure) Removed(index uint64, now Instant) {
	if index > t.barrier {
		t.removals.add(index, now)
	}
}

// OldestWait returns how long the oldest removal above the barrier has been waiting, with a
// resolution of [Grace]/4. It returns zero if there is none.
func (t *Tenure) OldestWait(now Instant) time.Duration { return t.removals.oldestWait(now) }
