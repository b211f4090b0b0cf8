package lease

import "time"

// This file converts between the model's compact state and this package's types.

const (
	// tick is the resolution of the model's clocks. Stretch adds one tick to a lease of up to four
	// ticks.
	tick = 4 * time.Nanosecond
	// present is the current time in every step.
	present = Instant(1000 * tick)
)

// ahead returns the instant that is the given number of ticks after the present.
func ahead(ticks uint8) Instant { return present.Add(time.Duration(ticks) * tick) }

// ago returns the instant that is the given number of ticks before the present.
func ago(ticks uint8) Instant { return present.Add(-time.Duration(ticks) * tick) }

// until returns the number of ticks until i, rounded up.
func until(i Instant) uint8 {
	return uint8(max(0, (i.Sub(present)+tick-1)/tick))
}

// readLease returns the lease length that the leader of a term grants.
func (m *reads) readLease(term uint8) time.Duration { return time.Duration(m.ticks(term)) * tick }

func (m *reads) ticks(term uint8) uint8 {
	if m.lowerD && term > 1 {
		return m.d - 1
	}
	return m.d
}

// holder returns the incarnation in a slot.
func (m *reads) holder(s *readState, slot int) uint64 {
	switch {
	case slot == former:
		return uint64(s.Former)
	case int(s.Former) == slot+1 && !off(incarnations):
		return 100 + uint64(s.Former)
	}
	return 1 + uint64(slot)
}

// startOf returns the index of a server's Start entry for a term, or zero if it is not in the log.
func (s *readState) startOf(term uint8, server int) uint8 {
	for i, e := range s.Log[:s.Len] {
		if e.Kind == startEntry && e.Term == term && int(e.Server) == server {
			return uint8(i) + 1
		}
	}
	return 0
}

// tenure decodes a server's tenure. The result is valid until the next call. keep stores changes
// back into the state.
func (m *reads) tenure(s *readState, p int) *Tenure {
	x := &s.S[p]
	if m.table == nil {
		m.table = map[uint64]*Record{}
	}
	clear(m.table)
	t := &m.scratch
	*t = Tenure{
		Term: uint64(x.Tenure), Start: uint64(s.startOf(x.Tenure, p)), Begun: present, readLease: m.readLease(x.Tenure),
		waitUntil: ahead(x.Wait), waited: x.Wait == 0, barrier: uint64(x.Barrier),
		holders: holderTable{records: m.table, low: maxIndex, firstExpiry: maxInstant},
	}
	for slot, r := range x.Records {
		if r.Low == 0 {
			continue
		}
		m.records[slot] = Record{Holder: m.holder(s, slot), Low: uint64(r.Low), Until: ahead(r.Left)}
		m.table[m.records[slot].Holder] = &m.records[slot]
		t.holders.low, t.holders.firstExpiry = min(t.holders.low, uint64(r.Low)), min(t.holders.firstExpiry, ahead(r.Left))
	}
	return t
}

// keep stores a tenure back into the state.
func (m *reads) keep(s *readState, p int, t *Tenure) {
	x := &s.S[p]
	x.Wait, x.Barrier = until(t.waitUntil), uint8(t.barrier)
	if t.waited {
		x.Wait = 0
	}
	for slot := range x.Records {
		x.Records[slot] = record{}
		if r := t.holders.records[m.holder(s, slot)]; r != nil && (slot != former || s.Former != 0) {
			x.Records[slot] = record{until(r.Until), uint8(r.Low)}
		}
	}
}

// longest returns the longest read lease that may still be valid according to the state at index.
func (m *reads) longest(s *readState, index uint8) (d time.Duration) {
	for _, e := range s.Log[:index] {
		switch e.Kind {
		case startEntry:
			d = max(d, m.readLease(e.Term))
		case lowerEntry:
			d = min(d, m.readLease(e.Term))
		}
	}
	return d
}

// begin starts a server's tenure after it has applied its Start entry.
func (m *reads) begin(s *readState, p int, term uint8) {
	x := &s.S[p]
	barrier := m.views(s)[x.Published].barrier
	if off(startClean) && x.Tenure != 0 {
		x.Tenure, x.Barrier = term, max(x.Barrier, barrier)
		return
	}
	x.end()
	x.Tenure = term
	start := s.startOf(term, p)
	before := x.Published // without a Start entry, use everything published
	if start != 0 {
		before = start - 1
	}
	former := m.longest(s, before)
	m.keep(s, p, Begin(Started{
		Term: uint64(term), Index: uint64(start), Barrier: uint64(barrier), ReadLease: m.readLease(term),
		FormerReadLease: former, MaxReadLease: max(former, m.readLease(term)),
	}, present))
}

// end clears the server's tenure.
func (x *readServer) end() {
	x.Tenure, x.Wait, x.Barrier, x.Check, x.CheckAge, x.CheckIndex, x.Heartbeat = 0, 0, 0, 0, 0, 0, 0
	x.Requests, x.Records = [slots]asked{}, [slots]record{}
	if x.Asked == 2 {
		x.Asked, x.Age, x.AskedSlow = 0, 0, 0
	}
}

// The model has two nonces: one for the outstanding request and one for all others.
const (
	otherRequest   = 1
	currentRequest = 2
)

func nonceOf(current uint8) uint64 { return otherRequest + uint64(current) }

// askingFor returns the request tracker of a holder or a member.
func askingFor(outstanding bool, age uint8) RequestTracker {
	if !outstanding {
		return RequestTracker{nonce: otherRequest}
	}
	return RequestTracker{nonce: currentRequest, outstanding: true, sentAt: ago(age)}
}

// lease returns the server's lease, or nil if it has none.
func (x *readServer) lease() *Lease {
	if x.Left == 0 {
		return nil
	}
	return &Lease{Expiry: ahead(x.Left), Floor: uint64(x.Floor)}
}

// serves reports whether the server may serve reads from the state at index.
func (x *readServer) serves(index uint8) bool { return x.lease().Serves(uint64(index), present) }

// hold replaces a server's lease.
func (x *readServer) hold(l Lease, slow uint8) {
	x.Left, x.Floor, x.Slow = until(l.Expiry), uint8(l.Floor), slow
	if x.Left == 0 {
		x.Floor, x.Slow = 0, 0
	}
}
