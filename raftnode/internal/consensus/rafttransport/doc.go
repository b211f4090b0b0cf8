// Package rafttransport is the network transport that berth gives hashicorp/raft. It wraps
// [raft.NetworkTransport] and works around that library's defects in replication, elections and
// snapshot transfer. It knows nothing of berth's state machine. docs/internals/raft.md has an overview.
//
// Some workarounds must also intercept Raft's stores, so the package wraps those too:
// [Transport.LogStore] retains the entries that a lagging peer needs, and [Transport.VoteStore]
// withholds the vote of a server that may have lost its disk.
//
// Each item below states a defect and then its workaround. Numbers are issues of hashicorp/raft.
// Packages raftgroup and storage list the other defects.
//
// # Defects in replication
//
//   - #695: the heartbeat fast path changes the term while a leader is writing, so two logs differ
//     at the same index and term. There is no fast path: heartbeats go through Raft's main goroutine.
//   - A follower adopts the leader's commit index even beyond the entries in the message, and applies
//     an entry that was replaced. The commit index in a message never exceeds its last entry.
//   - A deposed leader keeps reading a log that the new leader overwrites, and sends a mix of both.
//     A server that no longer leads sends no entries.
//   - A leader syncs an entry before it replicates it, so a commit takes two syncs in sequence. The
//     log store returns before the sync, and the followers' responses wait for it.
//   - #612: with pipelining, one rejected append stops replication and hangs Shutdown. There is no
//     pipelining: one RPC is in flight.
//   - Replication to a peer that has recovered backs off for up to 10 s; #494 capped only
//     heartbeats. Appends are held while the peer's heartbeats fail.
//   - A lagging peer gets 64 entries per message, which can time out forever on a slow link. The
//     count halves after a failure and grows by one after a success.
//   - A leader whose heartbeats arrive stays, even if its entries do not. See [Transport.Ignore].
//   - An idle leader repeats its commit index every 10 ms. An identical empty append is held until
//     there is a new entry, or a heartbeat is late or fails.
//   - A follower learns of a commit only with the next entry, or after a commit timeout. See
//     [Transport.LearnCommit].
//   - Idle connections to a removed server stay open forever, with their buffers. Each peer has its
//     own pool, which is closed after its removal.
//
// # Defects in elections
//
// election.go has a table of the resulting rules.
//
//   - A server denies a candidate whose promotion it has missed, so a majority that needs both elects
//     no leader. A server without a leader treats a candidate with a better log as a voter.
//   - A server that has its own uncommitted removal is no candidate, and denies those that lack it.
//     The leader sends it that entry only after the commit.
//   - A TimeoutNow request starts an election, however late it arrives. The sender appends its last
//     log index to its address, and a receiver with a longer log ignores the request.
//   - An election takes four writes in sequence: the term and the vote, on the candidate and then on
//     a voter. Each server writes both at once, and all servers write at the same time.
//   - A candidate's timeout is fixed, so no election ends if votes take longer. It follows the time
//     that votes have taken, until there is a leader.
//   - Two servers whose pre-vote requests cross grant each other's, and split the vote. The one with
//     the worse log, or else the higher name, ignores the pre-votes that it gets.
//   - TimeoutNow has no effect on a server that is in a pre-vote. A copy of the last heartbeat first
//     makes it a follower.
//   - A vote or TimeoutNow request on a pooled connection to a restarted peer is lost. An immediate
//     failure is retried once per pooled connection.
//
// # Defects in snapshot transfer
//
//   - A follower reads a snapshot on Raft's main goroutine without a deadline, and cannot vote if the
//     sender vanishes. The receiver disconnects if the transfer stalls, after one election timeout if
//     its vote is needed. The sender aborts when failed heartbeats recover.
//   - That follower responds to no heartbeat, so a leader that needs it for a majority steps down.
//     The transport responds instead.
//   - A candidate that accepts a snapshot records the sender as leader but stays a candidate, and
//     then denies all votes. A heartbeat is delivered before each snapshot.
//   - A transfer gets 3 s per 256 KiB, so it restarts forever on a slow link. The timeout is 32 times
//     longer, and the sender aborts if the transfer stalls, it loses leadership, or the peer is removed.
//   - An abandoned snapshot that arrives late rolls the follower back and clears acknowledged
//     entries. A follower that already has its content acknowledges and ignores it.
//   - If the first entry after an installed snapshot conflicts, Raft reads the cleared entry before
//     it and needs another snapshot. The log store reports that entry's index and term.
//
// # Goroutines
//
// One goroutine delivers incoming requests to Raft. There is one more for each AppendEntries,
// vote, pre-vote or TimeoutNow request in flight, and up to two at each end of a snapshot transfer.
// Another one closes the pools of removed servers. [Transport.Wait] waits for all of them.
package rafttransport
