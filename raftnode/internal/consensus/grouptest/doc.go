// Package grouptest runs clusters of [raftgroup.Group] in virtual time, for the tests of the packages
// raftgroup and rafttransport. The servers share an in-memory network and keep their logs in memory.
//
// [Run] starts a [Cluster], and its [Rules] delay or drop Raft's messages. [Stock] is a cluster of
// unmodified hashicorp/raft under the same rules, which shows that a test reproduces a defect.
package grouptest
