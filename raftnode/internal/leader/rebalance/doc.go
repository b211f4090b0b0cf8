// Package rebalance decides when the leader moves identities to even out the members, and which.
//
// A [Balancer] turns a view, the time and the members' load figures into Move and Place commands. It
// has no clock, goroutine, lock or I/O, so equal calls give equal results. Package leader calls it
// and proposes the commands. [fsm.Balance] computes the shares and chooses each target.
//
// The settings and the moves in progress are replicated. Everything else belongs to one tenure: the
// next leader waits for the hold-back time, gathers figures again, and completes the moves that it
// finds.
//
// Each kind is in one of three states:
//
//	Even    → Holding  a member is outside the tolerance, for the kind or in total
//	Holding → Moving   that has lasted for the hold-back time, and the members have not changed
//	Moving  → Even     every member is within half of the tolerance
//	Moving  → Holding  the members change, an operator pauses, or moves fail
//
// One stay in Moving is a round. A round keeps the weights with which it began, because load figures
// lag behind moves. While any kind is in a round, the shares also keep their rounding.
//
// If 16 more moves fail than arrive, or nothing can move, the kind backs off for twice the hold-back
// time. That doubles up to 64 times, until moves arrive again or its members change. With load figures,
// a kind also rests for twelve member TTLs after a round, and then backs off if the round has not
// helped (progress.go). While all kinds are even, the balancer compares counters once a second and
// scans no placements.
//
// A kind that is rebalanced by requests has the same states and limits on moves, but does not use [fsm.Balance].
// It is even if no move would help, and it plans a whole round at its start:
//
//	requests.go          when the rates can be trusted, and the status
//	requests_history.go  a member's rate, and how far noise or a burst may have changed it
//	requests_spread.go   the shares, and which members are outside the tolerance
//	requests_trial.go    how much a member may get, so that a broken one does not attract the keys
//	requests_budget.go   how many restarts the kind may have, so that a shifting load causes few
//	requests_plan.go     which keys move where
//	requests_round.go    the moves for a plan
package rebalance
