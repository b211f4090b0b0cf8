// Package lease implements the cluster's lease protocol as pure logic, with no clock, log or
// network. It decides which leases may be granted and when they expire. The caller passes in the
// time and acts on the decisions: package raftnode in a server, package lookupclient in a member.
//
// docs/internals/leases.md defines the protocol's rules. This package enforces those of the leader (S1, S3 to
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
// violates this assumption. If a server's clock does jump backward, the server drops its own lease,
// and the leases that it has granted keep their remaining time.
//
// Each Start entry announces the leader's read lease and member TTL, and the leader never grants
// more. The state keeps the longest announced values. A leader with shorter settings waits out the
// longer ones once, and then lowers the stored values. A session's TTL is replicated and never
// changes, so a new leader uses it directly.
//
// # Model check
//
// The tests search the states of this package's real types breadth first, because a separate model
// would only verify itself. The invariants are:
//
//   - Once any client could have observed a version of the identity, no server can serve an older one.
//   - A member that may act for the identity is its owner, with the same epoch, in the latest
//     committed state. No member acts with an epoch lower than an earlier one.
//
// A search also fails if it never reaches the situations that it is meant to cover. The test that
// disables one rule at a time patches the source at build time, so shipped code has no switch that
// turns a rule off.
//
// No single search uses all the bounds of docs/internals/leases.md. Most large searches merge steps whose delay
// can only make the protocol safer, and smaller unmerged searches check that assumption. There is no
// unmerged search of reads over two terms with drift or a second placement, or of members over three
// terms. A collision of 64-bit fingerprints could hide a state, with a probability below 0.03% for
// 100 million states.
//
// The model of offers (O1 to O3) runs none of this package's code. It checks the rules themselves.
package lease
