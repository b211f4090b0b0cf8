// Package raftgroup runs hashicorp/raft for one server, from an encoded proposal to the published view.
// Together with the packages rafttransport and storage, it works around that library's known
// defects. docs/internals/raft.md has an overview.
//
// [Open] starts the server's Raft instance. While the server has a [Tenure] as the leader,
// [Group.Propose] and [Group.ProposeAll] propose commands, and [Group.CheckLeadership] confirms that it still
// leads. [Group.View] and [Group.Await] read the published state.
//
// # Invariants
//
//   - Raft's state changes only on Raft's main goroutine: there is no heartbeat fast path.
//   - Nothing is in flight when Raft shuts down, because its futures might never complete.
//   - A disk error or stall stops the server.
//   - A tenure begins with a committed Start entry. Before the leader promises anything to a
//     caller, a batch that was proposed after the request arrived has committed in the tenure's
//     term. Only for a lookup does a term probe suffice. hashicorp/raft's VerifyLeader, State,
//     LastContact and leader lease do not confirm leadership and are at most hints.
//   - At most two batches are in flight.
//   - Raft transfers leadership only to a server that has the whole log. If a transfer stalls before
//     it sends TimeoutNow, its target gets no other one in that term.
//
// # Defects of hashicorp/raft
//
// Each item states a defect and then its workaround. Numbers are issues of hashicorp/raft. Packages
// rafttransport and storage list the defects in replication and on disk.
//
//   - #661: a vote's term and candidate are two writes. After a crash between them, the vote is
//     granted again without a log check. Both are written in one transaction.
//   - #696: two transfers to an unresponsive server leave the leader rejecting all writes. Transfers
//     are limited as above and have a timeout, and a group that stays stuck is reopened.
//   - Bootstrapping takes two writes, and a crash between them leaves no configuration. The
//     configuration is written at startup if only the first term exists.
//   - #161: AddVoter gives an empty server a vote. A server joins as a non-voter, and is promoted
//     when it has applied its own registration and lags by at most 100 entries.
//   - #564: a removed server is never notified. Servers exchange the names of removed servers.
//   - #498: futures of committed entries are lost at shutdown. Nothing is in flight at Shutdown, and
//     BatchApplyCh is off.
//   - #697: a follower whose log reaches the snapshot that it is sent rejects all entries, and is
//     sent the snapshot forever. IsMonotonic makes Raft clear the log, and the group is reopened.
//   - An installed snapshot is durable before the old log is cleared, so a crash in between leaves a
//     gap or a conflict. Such a log is cleared at startup.
//   - A follower's own snapshot can finish after a newer one was installed, and count as the latest.
//     Two that close concurrently can delete each other. Snapshots are closed one at a time, and an
//     outdated one is discarded.
//   - #617: a snapshot waits for the entry after a configuration change. The state machine implements
//     BatchingFSM and ConfigurationStore.
//   - #503, #614: a leader with a hung disk keeps its followers and commits nothing. A write that
//     exceeds the stall timeout stops the server. That covers a received snapshot too, which is synced
//     every 4 MiB.
//
// # Snapshots
//
// The servers take turns by the wall clock. A turn lasts 8 s, and doubles with each doubling of the
// state above 64 MiB. If the log reaches 1.5 to 2 times the threshold first, the server does not
// wait. Clocks that differ only let snapshots overlap.
//
// # Components
//
//	machine            adapts fsm.Machine to Raft: applies entries, publishes views, feeds changes
//	batcher            packs commands into entries and delivers outcomes: done, rejected or unknown
//	leadershipMonitor  begins and ends tenures as Raft gains and loses leadership
//	proposalTrace      creates the spans of traced commands
//	Failover           replaces a leader that has failed or is slow, with package failover
//	termFeed           announces new leaders to members and clients
//	probe.go           confirms the leader for lookups without a write, with package termprobe
//	membership.go      adds, promotes and removes servers, and transfers leadership
//
// # Goroutines
//
// Besides those of hashicorp/raft and the transport, a Group runs two batch workers, the leadership
// monitor, a snapshot trigger, a notifier for event readers, the term feed, the failure detector
// with its check, a disk monitor for each tenure, and one goroutine for each leadership transfer in progress.
// Goroutines started by [Config.OnTenure] belong to its owner.
//
// # Lock order
//
// The batcher's mutex may be held while acquiring that of a tenure or a call. The mutexes of the
// feed and the view waiters are taken briefly on Raft's FSM goroutine. No mutex is held while
// blocking.
package raftgroup
