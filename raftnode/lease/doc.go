// Package lease is the lease protocol of a cluster, without clock, log and network: it decides who may promise what to whom, and
// until when. The caller passes in the time and acts on the decisions; in a server that is package raftnode, in a member
// package lookupclient.
//
// DESIGN.md lists the rules of the protocol by name. This package keeps those of the leader (S1, S3 to S6, S8; M2 to M4), of
// servers that hold a read lease (H1 to H5), and of members and sessions (M2, M5). The caller must keep rules S2, S7 and M6.
//
// A [Tenure] is one term of a leader, with what it has promised. Begin makes it when the entry that starts the term is committed,
// Grant and Ack keep its table of read leases, and Barrier says up to which log index removals are visible to everybody:
//
//	t := lease.Begin(lease.Started{…}, now)
//	g, refusal := t.Grant(request, t0, index, now) // after a pulse, proposed at t0 and after the request, has committed
//	t.Ack(holder, published, now)                  // the holder answers from its state at the log index published
//	b := t.Barrier(now, index, term)               // goes into the next batch
//
// A pulse is a log entry whose commit proves that the server still leads.
//
// A [Holder] is a server that asks for a read lease, and is granted a [Lease]:
//
//	nonce, ok := h.Request(now)      // before it is sent
//	l, ok := h.Granted(g)            // make l known to all who answer look-ups
//	ok = l.Serves(view.Index, now)   // read the view, then l, then the clock, all after the look-up arrived
//
// [Members] is the tenure's table of members' leases, and [Sessions] that of sessions. [Kept] is the lease as the member itself
// counts it:
//
//	m := lease.NewMembers(begun, maxTTL, ttl, alive)
//	ok := m.Answer(inc, isAlive, t0) // may a keepalive be answered? After a pulse that was proposed at t0 has committed
//	due := m.Expire(now)             // those whose leases are over: propose their expiry
//
// # Time
//
// An [Instant] is read from a clock that is never set, and that goes on while the process or the machine is paused. Clocks of two
// machines are never compared. A lease of length d runs for d on its holder's clock, from when the holder asked for it. For the one
// who granted it, it runs for 1.25 times d ([Stretch]), from a later moment. So it has ended for the holder before anybody else can be
// granted the same, as long as no clock runs more than 1.25 times as fast as another. (With chrony alone, two clocks may differ by
// a factor of 1.18 while they are adjusted.) A hypervisor that stops the clock of a paused virtual
// machine violates this assumption.
package lease
