// Package runner runs a fault scenario against a cluster of real processes and writes the results
// to a run directory.
//
// A run has five phases:
//   - Steady: the cluster starts and the workload begins.
//   - Faults: the runner injects the faults that package nemesis planned from the seed.
//   - Healed: all faults end, and every kind of operation must work again.
//   - Final: the runner reads the whole state from every server.
//   - Teardown: all processes stop, and the runner counts leaked resources.
//
// The history of a run is a single file in the format of package history, with timestamps from one
// clock.
//
// In tier 2 all processes share the loopback interface. In tier 3 each process has its own host,
// and a switch (package switchnet) with controllable links connects the hosts. The clients dial
// from a host too. The runner sends its own queries, such as those for the leader and the state
// digests, from each server's own host, so network faults do not affect them.
//
// All goroutines that [Run] starts have exited when it returns.
package runner
