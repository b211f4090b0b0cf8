package lease

import "time"

// Lease allows a server to serve reads of settled placements from its local state. It is immutable,
// so readers can load it from an atomic pointer. A nil Lease serves nothing.
type Lease struct {
	// Expiry is when the lease expires, on the holder's clock.
	Expiry Instant
	// Floor is the lowest log index of a state that may be served.
	Floor uint64
}

// Serves reports whether a read may be served at time now from the state at index (H3). After the
// request has arrived, the reader must load the state, then the lease, then the clock. It must
// respond from that same state, and only for a placement that is settled there.
func (l *Lease) Serves(index uint64, now Instant) bool {
	return l != nil && index >= l.Floor && now < l.Expiry
}

// Left returns the remaining time, or zero if the lease is nil or has expired.
func (l *Lease) Left(now Instant) time.Duration {
	if l == nil {
		return 0
	}
	return max(0, l.Expiry.Sub(now))
}
