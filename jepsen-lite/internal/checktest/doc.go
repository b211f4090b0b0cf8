// Package checktest generates valid histories for testing the checkers. It runs a discrete-event
// simulation of a small cluster around the real state machine. The checkers must accept the history
// for every seed, and must reject it after any single corruption.
//
// The simulated cluster keeps berth's guarantees in the simplest way. There is a single log. Each
// server shows the state after a prefix of it, at least up to the barrier, and serves settled
// placements locally. A member holds an identity from the commit of its confirmation until it
// releases it. If a member is killed, the cluster waits before expiring it. A client's response may
// be delayed or lost.
//
//	world := checktest.Make(checktest.Config{Seed: 1, Ops: 1000})
//	h, err := history.FromEvents(world.Events)
package checktest
