// Package offer confirms a placement in one commit. The leader chooses the owner and the epoch of an
// absent identity, and orders the activation before it has proposed anything. That is an offer. The
// owner's confirmation then becomes a single Place command, which settles the identity.
//
// An offer that fails, loses its member's stream or takes longer than [Timeout] is committed as
// pending. From then on it is an ordinary placement.
//
// A [Tracker] holds the offers of one tenure, and enforces rules O1, O2 and O4 of docs/internals/leases.md. To do
// that, it must see every command that has a [Subject] ([Tracker.Place] or [Tracker.Propose]), and every
// report of a member ([Tracker.Report]).
//
// # Goroutines
//
// A confirmed offer is committed on the goroutine that reports it. A call of [Tracker.Place] has one
// timer, whose goroutine commits the offers that are late. The commands of a call that have waited
// for a commit share a goroutine. All proposals end with the tenure.
//
// # Lock order
//
// The tracker calls no method of [Orders] while it holds its mutex, so the driver may call the tracker
// while it holds its own.
package offer
