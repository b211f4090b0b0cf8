// Package leader does the leader's background work. It renews the leases of members and lock
// sessions, orders owners to activate and stop identities, expires those that do not respond, places
// kept identities that have no owner, and advances the barrier so that removals complete.
//
// A [Driver] lives for one tenure, which is one uninterrupted period of leadership. It follows the
// state machine's changes, and resynchronizes from a whole view if it has missed some. It reacts by
// proposing commands, each conditional on an epoch. It holds no durable state: the next leader's
// driver rebuilds everything from the replicated state.
//
// [Driver.Attach] returns a member's [orders.Session], a queue of orders that are resent whenever the
// member reconnects. [Driver.Keepalive] renews a member's lease after confirming leadership.
//
// # Components
//
// Each component owns its state. [Watches] wakes waiting calls. A drainer paces evictions, and a
// keeper finds the kept identities that have no owner. Package orders holds the members' orders and
// their deadlines, package starter paces the leader's own placements, package offer orders activations
// before their commit, package locktimer times locks, package isolation finds faulty identities and
// members, package alarms delivers alarms, package displaced remembers the identities of members that
// have left, and package rebalance chooses moves.
//
// # Goroutines
//
// [Driver.Run] uses one goroutine for changes, one for timers, and one for each proposal in flight.
// All exit when the tenure ends.
//
// # Lock order
//
// The driver's mutex may be held while acquiring that of a session, of [Watches], of the offers
// or of the lock timer. None of those is held while acquiring another. The mutex of the alarms is
// taken without the driver's, and before that of a session. That of package displaced comes last.
//
// # Loads that hang
//
// If the loads of some identities hang, for example those of one tenant, the other identities of
// the kind still start:
//
//   - Placements that have timed out on one member get at most a quarter of another member's
//     MaxActivating slots. The rest wait as in the member's queue.
//   - The leader starts always-on identities in random order, and paces those that have failed or
//     timed out separately.
//
// If about half or more of the always-on identities that wait for their start hang, the others wait
// for several timeouts.
package leader
