// Package check verifies the history of a fault test. There is one checker for each guarantee. A
// checker depends only on the history and, if available, the committed log. It returns true, false
// or unknown.
//
//	run          the run completed, and the test itself did not fail
//	processes    no process crashed, and no resources leaked
//	answers      no result reports an internal error or an invalid request
//	faults       faults were injected: each of the scenario's, unless the run samples them;
//	             those that had to put a guarantee at risk did so
//	order        the results for an identity respect real-time order, judged by epochs
//	linearizable the same, by porcupine's search, without trusting indexes or epoch order
//	owner        no two activations of an identity overlap, and epochs increase
//	fence        no resource accepted a stale token, and no token has two holders
//	streams      no activation replies to a message that was sent after its successor started
//	lock         no conflicting holders overlap, and lock operations are linearizable
//	durable      every server ends with each acknowledged placement, unless it was ended
//	replicas     all digests at one log index are equal, including recomputed ones
//	export       an export includes earlier changes, and equals others at its index
//	restore      a restored cluster matches the saved state, and issues higher epochs
//	terms        no term has two leaders
//	positions    a log index has one term, and terms do not decrease along the log
//	watch        streams are filtered, ordered, unique, atomic, bookmarkable, resumable
//	             and reliable
//	blocks       nothing blocked gets a placement, and only a block throttles a retry
//	draining     nothing is placed on a draining member
//	log          every result matches the committed log at its index
//	requests     a request is applied at most once, and never if it was rejected; every
//	             placement was requested
//	evictions    no activation that was ordered before a remove, block or move settles after it
//	progress     after healing, everything works again within the bound; under graceful
//	             faults, 10 s never pass without a change
//	updates      no acknowledged write to a counter is overwritten unread by a later one
//	passivation  no always-on identity is passivated, and some other identity is
//	alarms       an alarm callback handles every deadline that a timer has stored
//	recovery     after an incident, every identity that is not at fault is served in time
//	leases       no member that can reach a working majority loses its lease
//	elections    a planned step costs at most one election, and a working leader stays
//	sessions     no caller that can reach a working majority loses a lock
//	calls        each type of call of such a caller succeeds again within the bound
//
// The last four apply only to runs with [WorkAvailability], and the last two also need [WorkRoutes].
// All four, progress and recovery assume a responsive machine: if it was too slow at the time of a
// finding, their verdict is unknown.
//
// A run of berth fault app tests the user's service, and has only run, faults and updates. There,
// updates checks the service's responses.
//
// The checkers are themselves tested on generated valid histories, and on corruptions of one. They
// have these blind spots:
//
//   - A killed process has not yet recorded its last 60 ms of ownership.
//   - If a "not placed" result has no log index, only linearizable constrains it precisely.
//   - After the first fault, only log and requests verify why a placement ended.
//   - Those two and evictions need the whole log. In runs with compaction, one server keeps its
//     log for them. If that server is sent a snapshot, or its disk is corrupted early, they are
//     idle.
//
// Unknown counts as a failure. A search that timed out proves nothing, and neither does a checker
// that found nothing to check in a run that has its workload. A checker that found nothing to check
// and was not required is idle.
//
// A checker reports a violation with the fewest operations that show it, and their time window.
//
// Violations cannot be waived. A run that violates a guarantee on purpose declares that in its
// first event, and fails if the checkers do not detect it.
package check
