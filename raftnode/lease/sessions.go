package lease

import (
	"slices"
	"time"

	"github.com/berth/berth/placement"
)

// Sessions is a tenure's table of session leases. It follows the same rules as [Members] (M2 to
// M4), with one simplification: a session's TTL is replicated and never changes, so no previous
// leader can have granted a longer lease. It is not safe for concurrent use.
type Sessions struct {
	ttls      map[placement.SessionID]time.Duration // each session's TTL plus the clock-drift margin
	deadlines Timers[placement.SessionID]
	expiring  map[placement.SessionID]bool
}

// NewSessions returns an empty table. At the start of the tenure, the caller must call
// [Sessions.Opened] for every open session. This gives each a full TTL, because the new leader
// cannot know when its predecessor last renewed the lease.
func NewSessions() *Sessions {
	return &Sessions{ttls: map[placement.SessionID]time.Duration{}, expiring: map[placement.SessionID]bool{}}
}

// Opened adds a session. Call it when the session first appears in this server's state.
func (s *Sessions) Opened(id placement.SessionID, ttl time.Duration, now Instant) {
	if _, ok := s.ttls[id]; !ok {
		s.ttls[id] = Stretch(ttl)
		s.deadlines.Set(id, now.Add(s.ttls[id]))
	}
}

// Ended removes a session. Call it when this server's state shows that the session has ended.
func (s *Sessions) Ended(id placement.SessionID) {
	delete(s.ttls, id)
	delete(s.expiring, id)
	s.deadlines.Drop(id)
}

// Answer reports whether the leader may accept a keepalive, and if so extends the lease. open is
// the session's status in this server's state. t0 is the time just before the leadership check was
// proposed.
//
// A session that is marked to expire is rejected for the rest of the tenure, because the command
// that expires it may already be in flight.
func (s *Sessions) Answer(id placement.SessionID, open bool, t0 Instant) bool {
	ttl, known := s.ttls[id]
	if !open || !known || s.expiring[id] {
		return false
	}
	at, _ := s.deadlines.At(id)
	s.deadlines.Set(id, max(at, t0.Add(ttl)))
	return true
}

// Expire marks up to limit sessions whose leases have certainly expired and returns them in
// ascending order. The caller may now propose their expiry, but only in this tenure's term.
func (s *Sessions) Expire(now Instant, limit int) []placement.SessionID {
	due := s.deadlines.Due(now, limit)
	for _, id := range due {
		s.expiring[id] = true
	}
	slices.Sort(due)
	return due
}

// Refuse marks a session that is being ended before its lease expires, so that its keepalives are
// rejected.
func (s *Sessions) Refuse(id placement.SessionID) {
	s.expiring[id] = true
	s.deadlines.Drop(id)
}

// Left returns the maximum time remaining on a session's lease, or zero if the session is marked or
// not in the table.
func (s *Sessions) Left(id placement.SessionID, now Instant) time.Duration {
	at, ok := s.deadlines.At(id)
	if !ok {
		return 0
	}
	return max(0, at.Sub(now))
}

// Known reports whether a session is in the table.
func (s *Sessions) Known(id placement.SessionID) bool {
	_, ok := s.ttls[id]
	return ok
}

// All returns the sessions in the table in ascending order.
func (s *Sessions) All() []placement.SessionID {
	out := make([]placement.SessionID, 0, len(s.ttls))
	for id := range s.ttls {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}
