// Package fsm is berth's replicated state machine. An application does not need it: only the servers
// run it, and clients reach them through package lookupclient. Import it to write a tool that replays
// a log, or that plans on a snapshot file with [Predict] or [Rebalance].
//
// The machine applies committed log entries, and produces the state of the cluster and the result of
// each command. It does not depend on Raft, so it also runs in tests, in fuzzers and on snapshot files.
//
// # Usage
//
// The proposer builds the entry: [Encode] validates and encodes one command, [AppendEntry] builds a
// batch for a term, and [EncodeStart] builds the entry that starts a tenure. The driver (package
// raftnode) calls Apply for each committed entry in log order, and then hands the view that Publish
// returns to all readers:
//
//	m := fsm.New(snapshot.Empty())
//	out, err := m.Apply(index, term, data) // on error, stop the server
//	view := m.Publish()
//
// [Output] holds the results for the proposers. If Machine.Observed is set, it also lists the
// changes, so that the driver can send activation requests and wake waiting calls. The machine
// itself has no side effects.
//
// # Determinism
//
// Every server applies the same entries in the same order, and must reach the same state on any
// processor, whether it replays the whole log or starts from a snapshot. A [Machine] therefore
// reads no clock, uses no random numbers or floating point, starts no goroutine and does no I/O,
// and no result depends on map iteration order. Each batch carries the time, and choices that look
// random are hashes.
//
// A command that cannot be applied is rejected: it gets a [placement.Verdict] and changes nothing.
// An entry that cannot be decoded or that violates an invariant makes Apply return an error. The
// server must then stop, because its state would diverge from the other replicas. For that reason
// [Encode] validates commands before they are proposed, and a new type of command is written to the
// log only once all servers support it.
//
// # Rules
//
// The machine implements rules F1 to F5 of the lease protocol (see docs/internals/leases.md). The barrier is
// the log index up to which removals are visible to all readers. Each batch carries its current
// value.
//
//   - F1: a batch takes effect only in the term that it was proposed for. In any other term, all
//     its commands return WrongTerm.
//   - F2: a batch's barrier is applied before its commands. Removals up to it become Absent.
//   - F3: a command that finds a removal above the barrier has no effect and returns Unsettled.
//   - F4: the owner and epoch of a settled entry never change in place.
//   - F5: a settled entry is removed only by its owner's Release or by the owner's end. Evict only
//     sets a flag.
//
// In addition, epochs increase with the log position and are never reused, even after a restore. That
// of an [Offer] is from an earlier entry, and the leader keeps it above the identity's previous ones.
// The results of commands that changed the state are retained by request ID, so a retry is not
// applied twice. Ending a member is a single small write, however many placements it owned.
//
// # Callers
//
// A session, an incarnation and a block record the authenticated caller that created them. The
// machine enforces ownership with the verdict Denied, which is never retained. Renewals are not
// commands, so the leader checks those against its view. A command without a caller passes every
// check: it is the leader's own, or TLS is off. Results are retained by caller and request ID. A
// retry also finds a result without a caller, because its first attempt may predate [CallerLevel].
// An empty caller adds nothing to an entry, a snapshot or the digest.
//
// # Members
//
// If a Join has superseded an incarnation that is still running, and the new one ends first, the
// leader reinstates the old one on its next keepalive.
//
// A drain only stores a state and a rate. The leader evicts the placements gradually, and a new
// leader continues from the state. A cordon is a flag beside the state, so it adds no transitions.
//
// A member's health for each kind is replicated, because the machine chooses owners. The machine
// itself ends a probe with the first placement that the member gets, so a burst of calls cannot all
// go to it.
//
// A kind with a minimum of members has one more bit of state: whether it is waiting for them. Member
// changes and SetKind update it. Counting members on each Place instead would stop a running kind
// during every rolling update. If all members crash and one returns before the others expire, the
// log looks like a rolling update. The leader sees that none responded, and proposes AwaitMembers.
//
// # Moves and plans
//
// The record of a move survives a restart of the target and the evictions of a drain. Any other
// Evict cancels it, unless its epoch is outdated, and also deletes the record of a kept identity.
//
// [Predict] applies a membership change to a private machine and compares the views, because a second
// implementation would drift from the first. [Rebalance] plans moves, one kind at a time, until each
// member is within a tolerance of its weighted share. The client executes them as ordinary moves, so
// an interrupted run needs no cleanup. The leader's rebalancer calls the same planner, [Balance], with
// its own weights and a sample of the identities. The planner evens out the members' totals only by
// choosing which shares to round up, so that never makes a kind uneven.
//
// The encoding is defined in commandpb/command.proto, and blocks.go explains blocks and crashes.
// See docs/internals/state-machine.md for the design.
package fsm
