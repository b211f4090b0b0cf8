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
// The scenario "overload" adds up to four floods of 4 to 5 s, in which 144 callers request new
// identities and ignore the retry hint. The members activate these slowly, so a flood far exceeds
// their capacity without needing a large machine. The run fails if a member loses its lease, the
// leader or the term changes, no placement is shed, none succeeds during a flood, or new ones do not
// succeed within 6 s after it. A machine that is short of CPU also costs leases, so this scenario
// is one of those that run alone: see [Scenario.Exclusive].
//
// A run has at most one incident (see package incident). It lasts for the run's duration, but at
// least 12 s and at most 5 minutes. Backoffs need about a minute to outgrow the limit on recovery.
//
// All goroutines that [Run] starts have exited when it returns.
package runner
