// Package orders holds what the leader has ordered members to do. A [Tracker] records each order until
// the log shows its result, and derives the deadlines of activations and the backlogs of members from
// them. A [Session] queues the orders for the stream of one connected member.
//
// The package starts no goroutine, reads no clock and proposes nothing.
package orders
