// Package fsm is berth's replicated state machine. It applies committed log entries, and produces
// the state of the cluster and the result of each command. It does not depend on Raft, so it also
// runs in tests, in fuzzers and on snapshot files.
//
// # Determinism
//
// Every server applies the same entries in the same order, and must reach the same state on any
// processor, whether it replays the whole log or starts from a snapshot. A [Machine] therefore
// reads no clock, uses no random numbers, starts no goroutine and does no I/O, and no result
// depends on map iteration order. Each batch carries the time, and choices that look random are
// hashes.
//
// A command that cannot be applied is rejected: it gets a [placement.Verdict] and changes nothing.
// An entry that cannot be decoded or that violates an invariant makes Apply return an error. The
// server must then stop, because its state would diverge from the other replicas. For that reason
// [Encode] validates commands before they are proposed, and a new type of command is written to the
// log only once all servers support it.
//
// # Rules
//
// The machine implements rules F1 to F5 of the lease protocol (see docs/leases.md). The barrier is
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
// In addition, epochs increase with the log position and are never reused, even after a restore.
// The results of commands that changed the state are retained by request ID, so a retry is not
// applied twice. Ending a member is a single small write, however many placements it owned.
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
// The encoding is defined in commandpb/command.proto. See docs/state-machine.md for the design.
package fsm
