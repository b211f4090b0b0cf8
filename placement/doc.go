// Package placement defines berth's domain model. An application needs only a few of its types,
// which package lookupclient takes and returns: [Identity], [Epoch] and [MemberID]. You need more
// only to write an adapter for an actor framework. The rest is for the servers.
//
// The model has identities, the members that host them, the phases of a placement, and the
// strategies that choose an owner. It consists of values and pure functions. It reads no clock, starts
// no goroutine, does no I/O and uses no floating point (which a compiler may fuse or reorder), so every
// replica makes the same decisions on every processor.
//
// # Vocabulary
//
//   - An [Identity] is the name of one virtual actor: kind/key, for example cart/42.
//   - A [Member] is a process that hosts activations of some kinds. Each time it joins, it gets a
//     new [Incarnation].
//   - An [Entry] is the placement of one identity: its [Phase], its owner and its [Epoch].
//   - An [Epoch] is a fencing token: a number that only increases and is never reused.
//   - A [Roster] is the set of members as of one log index.
//   - A [Strategy] chooses the owner among the members that may host a kind. [KindSettings] select
//     the strategy.
//   - A [Session] is a lease that locks depend on: they are lost when it ends. A [Claim] is a
//     session's position at a lock, as a holder or as a waiter.
//   - A [Verdict] is the result code of a decision.
//   - [Locker], [Storage] and [Activator] are interfaces for adapters of actor frameworks. Package
//     placementtest tests their implementations.
//
// # Usage
//
// The state machine (package fsm) computes the effective entry with [Entry.Seen], applies one
// transition to it, and stores the result. A rejected transition returns the entry unchanged, and a
// verdict that gives the reason:
//
//	seen := entry.Seen(died, barrier)
//	next, verdict := seen.Place(epoch, false, func() placement.Choice {
//		q := placement.Query{Identity: id, Load: load}
//		return placement.Rendezvous{}.Choose(&q, roster.Eligible(nil, id.Kind))
//	})
//
// Validate untrusted input with [ParseIdentity], [MemberID.Validate] and [Member.Validate]. See
// docs/concepts.md for an overview.
//
// # Phases
//
// A placement goes through four phases:
//
//	        Place                 Confirm                 Release, owner died at r
//	Absent ───────▶ Pending ───────────────────▶ Settled ─────────────────────────▶ Tombstone(r)
//	   ▲               │ Fail, Evict, Release, owner died                                │
//	   └───────────────┴───────────────────────────────◀─────────────────────────────────┘
//	                                                              barrier ≥ r
//
// A Pending or Settled entry has exactly one owner, which is an incarnation. A Settled entry is
// removed only when its owner releases it or dies. Its owner and epoch never change in place: a
// change of owner takes a removal and a new Place, with a higher epoch.
//
// A Tombstone records a removal, at log index r, that may not be visible everywhere yet: some
// servers may still report the entry as Settled under their read leases. The barrier is the log
// index up to which removals are visible to all readers. The identity cannot be placed again until
// the barrier has reached r.
//
// The caller supplies the liveness of incarnations and the current barrier.
package placement
