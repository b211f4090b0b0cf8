// Package lease implements the cluster's lease protocol as pure logic, with no clock, log or
// network. It decides which leases may be granted and when they expire. The caller passes in the
// time and acts on the decisions: package raftnode in a server, package lookupclient in a member.
//
// docs/leases.md defines the protocol's rules. This package enforces those of the leader (S1, S3 to
// S6, S8, M2 to M4), of servers that hold a read lease (H1 to H5), and of members and sessions (M2,
// M5). The caller must enforce S2, S7 and M6.
//
// # Terms
//
// A server publishes a log index when it makes the state at that index visible to its readers. The
// barrier is the log index up to which removals are visible on every server that can serve reads. A
// leadership check is a log entry whose commit confirms that the server that proposed it is still
// the leader.
//
// # Read leases
//
// A [Tenure] is one uninterrupted period of leadership. The leader creates it with [Begin] when its
// Start entry commits. [Tenure.Grant] and [Tenure.Ack] maintain the table of read leases, and
// [Tenure.Barrier] computes the barrier from that table:
//
//	t := lease.Begin(lease.Started{…}, now)
//	g, refusal := t.Grant(request, t0, index, now) // after a leadership check proposed at t0
//	t.Ack(holder, published, now)                  // the holder has published this index
//	b := t.Barrier(now, index, term)               // replicated with the next batch
//
// A [Holder] is the requesting server's side of the protocol. It turns a grant into a [Lease]:
//
//	nonce, ok := h.Request(now)    // before sending the request
//	l, ok := h.Granted(g)          // share l with the goroutines that serve lookups
//	ok = l.Serves(view.Index, now) // for each lookup: load the view, then l, then the clock
//
// # Member and session leases
//
// [Members] and [Sessions] are the leader's tables of member and session leases. [MemberLease] is
// the same lease as the member or session tracks it.
//
//	m := lease.NewMembers(begun, maxTTL, ttl, alive)
//	ok := m.Answer(inc, isAlive, t0) // accept a keepalive, after a leadership check proposed at t0
//	due := m.Expire(now)             // propose the expiry of these incarnations
//
// # Time
//
// An [Instant] must come from a clock that is never set and that keeps running while the process or
// the machine is paused. Clocks of different machines are never compared. The holder measures a
// lease of length d from when it sent the request. The leader measures 1.25 × d ([Stretch]) from a
// later moment. The lease therefore expires at the holder before it expires at the leader, as long
// as no clock runs more than 1.25 times as fast as another. (Slewing by chrony can make two clocks
// differ by a factor of 1.18.) A hypervisor that stops the clock of a paused virtual machine
// violates this assumption.
package lease
