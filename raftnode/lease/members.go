package lease

import (
	"slices"
	"time"

	"github.com/berth/berth/placement"
)

// Members is a tenure's table of member leases (M3, M4). It is not safe for concurrent use.
//
// The leader handles a keepalive in three steps: it receives the keepalive, commits a leadership
// check that it proposed afterwards, and calls [Members.Answer].
type Members struct {
	ttl       time.Duration                     // this tenure's TTL plus the clock-drift margin
	deadlines map[placement.Incarnation]Instant // the latest time at which each lease can expire
	expiring  map[placement.Incarnation]bool
}

// NewMembers returns the table for a tenure that starts at begun and grants leases of length ttl.
//
// The new leader cannot know when its predecessors last renewed a lease, so every incarnation in
// alive starts with the longest lease that they may have granted. maxTTL is that length: the
// longest announced TTL that may still be in effect. It stops mattering for a member once this
// tenure has granted it a lease that expires later.
func NewMembers(begun Instant, maxTTL, ttl time.Duration, alive []placement.Incarnation) *Members {
	m := &Members{ttl: Stretch(ttl), deadlines: map[placement.Incarnation]Instant{}, expiring: map[placement.Incarnation]bool{}}
	initial := Stretch(max(maxTTL, ttl))
	for _, inc := range alive {
		m.deadlines[inc] = begun.Add(initial)
	}
	return m
}

// Joined adds an incarnation. Call it when the incarnation first appears in this server's state.
func (m *Members) Joined(inc placement.Incarnation, now Instant) {
	if _, ok := m.deadlines[inc]; !ok {
		m.deadlines[inc] = now.Add(m.ttl)
	}
}

// Ended removes an incarnation. Call it when this server's state shows that the incarnation has
// ended.
func (m *Members) Ended(inc placement.Incarnation) {
	delete(m.deadlines, inc)
	delete(m.expiring, inc)
}

// Answer reports whether the leader may accept a keepalive, and if so extends the lease. alive is
// the incarnation's status in this server's state. t0 is the time just before the leadership check
// was proposed.
//
// An incarnation that is marked to expire is rejected for the rest of the tenure, because the
// command that expires it may already be in flight.
func (m *Members) Answer(inc placement.Incarnation, alive bool, t0 Instant) bool {
	if !alive || m.expiring[inc] {
		return false
	}
	m.deadlines[inc] = max(m.deadlines[inc], t0.Add(m.ttl))
	return true
}

// Expire marks the incarnations whose leases have certainly expired and returns them in ascending
// order. The caller may now propose their expiry, but only in this tenure's term.
func (m *Members) Expire(now Instant) []placement.Incarnation {
	var due []placement.Incarnation
	for inc, end := range m.deadlines {
		if !m.expiring[inc] && now >= end {
			m.expiring[inc] = true
			due = append(due, inc)
		}
	}
	slices.Sort(due)
	return due
}

// Surrender marks an incarnation to expire before its lease does. Call it only if its holder has
// certainly stopped. It ignores an incarnation that is not in the table.
func (m *Members) Surrender(inc placement.Incarnation) {
	if _, ok := m.deadlines[inc]; ok {
		m.expiring[inc] = true
	}
}

// Expiring returns, in ascending order, the incarnations that are marked but have not ended yet.
// The caller uses it to retry expiry proposals that were rejected.
func (m *Members) Expiring() []placement.Incarnation {
	var out []placement.Incarnation
	for inc := range m.expiring {
		out = append(out, inc)
	}
	slices.Sort(out)
	return out
}

// Left returns the maximum time remaining on an incarnation's lease, or zero if it is not in the
// table or is marked to expire.
func (m *Members) Left(inc placement.Incarnation, now Instant) time.Duration {
	end, ok := m.deadlines[inc]
	if !ok || m.expiring[inc] {
		return 0
	}
	return max(0, end.Sub(now))
}

// All returns the incarnations in the table in ascending order.
func (m *Members) All() []placement.Incarnation {
	var out []placement.Incarnation
	for inc := range m.deadlines {
		out = append(out, inc)
	}
	slices.Sort(out)
	return out
}
