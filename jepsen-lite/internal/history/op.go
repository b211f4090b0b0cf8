package history

import (
	"cmp"
	"fmt"
)

// F is the type of an operation. The name follows Jepsen's :f, for "function".
type F string

// The operation types.
const (
	// Place, Lookup, Remove and Move are client operations on an identity.
	Place  F = "place"
	Lookup F = "lookup"
	Remove F = "remove"
	Move   F = "move"
	// Confirm and Free are member operations: accepting an assigned identity, and releasing it.
	Confirm F = "confirm"
	Free    F = "free"
	// Acquire, Renew, Release, Break and GetLock are operations on a lock.
	Acquire F = "acquire"
	Renew   F = "renew"
	Release F = "release"
	Break   F = "break"
	GetLock F = "get-lock"
	// Export saves the whole state.
	Export F = "export"
	// Block and Unblock add a member or an identity to the block list, and remove it.
	Block   F = "block"
	Unblock F = "unblock"
)

// operands reports whether f takes an identity or a lock, and whether f is a known type.
func (f F) operands() (identity, lock, known bool) {
	switch f {
	case Place, Lookup, Remove, Move, Confirm, Free:
		return true, false, true
	case Acquire, Renew, Release, Break, GetLock:
		return false, true, true
	case Export, Block, Unblock:
		return false, false, true
	}
	return false, false, false
}

// Changes reports whether the operation may modify the state.
func (f F) Changes() bool { return f != Lookup && f != GetLock && f != Export }

// IsFault reports whether the operation is an injected fault. Such operations stop once the run has
// healed.
func (f F) IsFault() bool { return f == Block || f == Unblock }

// Call is the invocation of an operation.
type Call struct {
	// Op is the operation's number within the history, starting at 1.
	Op uint64 `json:"op"`
	// Client names the caller. A client runs one operation at a time.
	Client string `json:"client"`
	F      F      `json:"f"` // the operation type
	// Identity is kind/key.
	Identity string `json:"identity,omitempty"`
	Lock     string `json:"lock,omitempty"`
	// Server is the server that was called. It is empty if the client library chose one.
	Server string `json:"server,omitempty"`
	// Level is the consistency level of a read: leased, leader or stale. Empty means leased.
	Level string `json:"level,omitempty"`
	// Request is the request ID, a ULID, under which the change appears in the Raft log. Several
	// operations may be attempts of the same request.
	Request string `json:"request,omitempty"`
	// Epoch and To are the optional arguments of Remove, Move, Confirm and Free.
	Epoch uint64 `json:"epoch,omitempty"`
	To    string `json:"to,omitempty"`
	// Session, Token, Mode and Permits are the arguments of a lock operation. Mode is exclusive,
	// shared or semaphore; empty means exclusive.
	Session uint64 `json:"session,omitempty"`
	Token   uint64 `json:"token,omitempty"`
	Mode    string `json:"mode,omitempty"`
	Permits uint32 `json:"permits,omitempty"`
	// Subject is the argument of Block or Unblock: a member name, or kind/key.
	Subject string `json:"subject,omitempty"`
	// Final marks the final reads, which run after all faults have healed.
	Final bool `json:"final,omitempty"`
}

// The consistency levels of reads, and the lock modes.
const (
	Leased, Leader, Stale        = "leased", "leader", "stale"
	Exclusive, Shared, Semaphore = "exclusive", "shared", "semaphore"
)

func (c *Call) validate() error {
	identity, lock, known := c.F.operands()
	switch {
	case !known:
		return fmt.Errorf("unknown operation %.40q", c.F)
	case c.Op == 0:
		return fmt.Errorf("operation number is missing")
	case identity != (c.Identity != ""):
		return fmt.Errorf("invalid identity for %s: %.80q", c.F, c.Identity)
	case lock != (c.Lock != ""):
		return fmt.Errorf("invalid lock for %s: %.80q", c.F, c.Lock)
	case c.F.IsFault() != (c.Subject != ""):
		return fmt.Errorf("invalid subject for %s: %.80q", c.F, c.Subject)
	case c.Level != "" && c.Level != Leased && c.Level != Leader && c.Level != Stale:
		return fmt.Errorf("unknown consistency level %.40q", c.Level)
	case c.Mode != "" && c.Mode != Exclusive && c.Mode != Shared && c.Mode != Semaphore:
		return fmt.Errorf("unknown lock mode %.40q", c.Mode)
	}
	return cmp.Or(
		checkRequired("client", c.Client),
		checkLengths("identity", c.Identity, "lock", c.Lock, "server", c.Server,
			"request", c.Request, "to", c.To, "subject", c.Subject),
	)
}

// The phases that a result can report for an identity.
const (
	// Absent means that the identity has no owner.
	Absent = "absent"
	// Settled means that the identity has an owner, which the result names.
	Settled = "settled"
	// Unsettled means that the placement is in transition. The result guarantees nothing else.
	Unsettled = "unsettled"
)

// Answer is the result of an operation.
type Answer struct {
	Op uint64 `json:"op"` // as in the [Call]
	// Reason is the API error reason for a failed or unknown operation. For a successful one, it
	// explains why there was nothing to do. Message is the human-readable error.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	// Phase, Member, Incarnation and Epoch describe the observed placement. Created reports whether
	// this call made it. A Lookup that finds nothing is ok with phase Absent. So is a completed
	// Remove, whose Epoch is that of the removed placement, if known.
	Phase       string `json:"phase,omitempty"`
	Member      string `json:"member,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	Epoch       uint64 `json:"epoch,omitempty"`
	Created     bool   `json:"created,omitempty"`
	// Token and Session identify a lock claim, and Held reports whether the session holds the lock.
	// Holders lists the tokens of the holders that GetLock saw, in ascending order.
	Token   uint64   `json:"token,omitempty"`
	Session uint64   `json:"session,omitempty"`
	Held    bool     `json:"held,omitempty"`
	Holders []uint64 `json:"holders,omitempty"`
	// Changed reports whether a Break took the lock from a holder. Since format 8.
	Changed bool `json:"changed,omitempty"`
	// Hash is the hash of an export's entire content. Digest is the state digest stored in it.
	Hash   string `json:"hash,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Read identifies the state that the response came from. It is nil if the response did not say.
	Read *Proof `json:"read,omitempty"`
}

// Proof identifies the server that responded and the state that it read.
type Proof struct {
	Server string `json:"server"`
	// Role is leader, follower or nonvoter.
	Role  string `json:"role,omitempty"`
	Level string `json:"level,omitempty"`
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index"`
}

func (a *Answer) validate() error {
	switch {
	case a.Op == 0:
		return fmt.Errorf("operation number is missing")
	case a.Phase != "" && a.Phase != Absent && a.Phase != Settled && a.Phase != Unsettled:
		return fmt.Errorf("unknown phase %.40q", a.Phase)
	case a.Phase == Settled && (a.Epoch == 0 || a.Member == ""):
		return fmt.Errorf("a settled result must have a member and an epoch")
	case len(a.Holders) > listMax:
		return fmt.Errorf("result has %d holders: must have at most %d", len(a.Holders), listMax)
	}
	if r := a.Read; r != nil {
		if err := cmp.Or(checkRequired("server", r.Server), checkLengths("role", r.Role, "level", r.Level)); err != nil {
			return err
		}
	}
	return checkLengths("reason", a.Reason, "message", a.Message, "member", a.Member, "hash", a.Hash, "digest", a.Digest)
}
