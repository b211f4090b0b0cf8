package placement

// Verdict is the result code of a command. Any verdict other than Done means that nothing changed,
// with two exceptions. A removal cancels a pending move of its identity, and stops keeping it, even
// if it finds no placement. A request to keep an identity takes effect even if it is already placed.
//
// Snapshots retain the results of requests, so the values must never be renumbered.
type Verdict uint8

// The closed set of verdicts.
const (
	// Done means that the state changed as requested.
	Done Verdict = 1
	// Already means that the state was already as requested.
	Already Verdict = 2
	// Unsettled means that a removal is not yet visible to all readers. Retry after the barrier has
	// passed it.
	Unsettled Verdict = 3
	// NotPlaced means that the identity has no placement.
	NotPlaced Verdict = 4
	// EpochMismatch means that the identity is placed under a different epoch: the caller is
	// fenced.
	EpochMismatch Verdict = 5
	// NoEligibleMember means that no member may host the identity.
	NoEligibleMember Verdict = 6
	// MemberGone means that the incarnation has ended or never existed.
	MemberGone Verdict = 7
	// NotOwner means that the incarnation does not own the placement.
	NotOwner Verdict = 8
	// WrongTerm means that the log entry was committed in a different term than it was proposed
	// for, and had no effect.
	WrongTerm Verdict = 9
	// Forgotten means that a retry is older than the retained results, so the outcome of its
	// earlier attempts is unknown. The retry was not applied.
	Forgotten Verdict = 10
	// LimitReached means that a table of the state machine is full.
	LimitReached Verdict = 11
	// ServerMismatch means that the server name is registered with a different disk, or was
	// removed.
	ServerMismatch Verdict = 12
	// Invalid means that the command violates a rule that is normally checked before it is
	// proposed.
	Invalid Verdict = 13
	// RequestReused means that the request ID was already used for a different command.
	RequestReused Verdict = 14
	// UnknownStrategy means that the strategy does not exist at the cluster's feature level.
	UnknownStrategy Verdict = 15
	// Late means that a first attempt arrived after results newer than the request had been
	// discarded, so it could not be deduplicated. It was not applied.
	Late Verdict = 16

	// Blocked means that the identity is on the block list, so it cannot be placed.
	Blocked Verdict = 20
	// NotBlocked means that the member or identity is not on the block list.
	NotBlocked Verdict = 21
	// MemberUnknown means that no member with that name is alive.
	MemberUnknown Verdict = 22
	// NotEligible means that the specified member is not eligible for the identity.
	NotEligible Verdict = 23
	// LevelNotReached means that not all servers are known to support the required feature level.
	LevelNotReached Verdict = 24
	// Barred means that the member is on the block list and may not join, or that the incarnation
	// was blocked and may not receive placements.
	Barred Verdict = 25
	// Denied means that the session, or a live incarnation of the member, belongs to another caller.
	Denied Verdict = 26

	// LockHeld means that other claims hold or wait for the lock, and the caller chose not to wait.
	LockHeld Verdict = 30
	// LockNotFound means that the lock has no claims.
	LockNotFound Verdict = 31
	// NotHolder means that the session has no claim on the lock, or none with the given token.
	NotHolder Verdict = 32
	// SessionGone means that the session has ended or never existed.
	SessionGone Verdict = 33
	// LockMismatch means that the lock is in use as a different type (a semaphore or not, or a
	// semaphore of a different size), or by the same session in a different mode.
	LockMismatch Verdict = 34
	// LockLost means that the session's claim was broken. It remains until the session releases it
	// or its delay elapses.
	LockLost Verdict = 35
	// LockGranted means that a claim that was to be withdrawn from the queue has been granted in
	// the meantime.
	LockGranted Verdict = 36

	// TooFewMembers means that the kind has yet to reach its minimum of members.
	TooFewMembers Verdict = 50
)

var verdicts = [...]string{
	"none", "done", "already", "unsettled", "not placed", "epoch mismatch", "no eligible member",
	"member gone", "not owner", "wrong term", "forgotten", "limit reached", "server mismatch",
	"invalid", "request reused", "unknown strategy", "late",

	LockHeld: "lock held", LockNotFound: "lock not found", NotHolder: "not holder", SessionGone: "session gone",
	LockMismatch: "lock mismatch", LockLost: "lock lost", LockGranted: "lock granted",
	Blocked: "blocked", NotBlocked: "not blocked", MemberUnknown: "member unknown", NotEligible: "not eligible",
	LevelNotReached: "feature level not reached", Barred: "barred", Denied: "denied",
	TooFewMembers: "too few members",
}

// String returns the verdict in lower-case words.
func (v Verdict) String() string {
	if int(v) < len(verdicts) && verdicts[v] != "" {
		return verdicts[v]
	}
	return "unknown"
}

// OK reports whether the state is as requested.
func (v Verdict) OK() bool { return v == Done || v == Already }
