// Package failover replaces a leader sooner than hashicorp/raft's timers would.
//
//   - A [Detector] runs on every server. If the leader has exited, is unresponsive or fails a check
//     call, and a majority of the voters agrees, it makes the one with the best log a candidate.
//   - A [Handover] runs on the leader. If its disk is much slower than those of a majority, it makes
//     one of those servers a candidate.
//   - A [StallMeter] serves the check call on the leader, and reports whether that still commits.
//   - [KeepConnected] opens the connections for an election beforehand.
//
// They only choose when an election starts. Raft decides the outcome, so a wrong choice costs
// availability and never safety. Servers that do not support the calls of [Peers] take no part, and
// if too few remain, Raft's timers start the election.
package failover
