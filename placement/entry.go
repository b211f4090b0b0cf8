package placement

// Phase is the lifecycle state of a placement.
type Phase uint8

// The phases of a placement. The zero value is Absent.
const (
	// Absent means that the identity has no owner. The next Place chooses one.
	Absent Phase = iota
	// Pending means that an owner was chosen and holds the activation lock, but has not confirmed.
	Pending
	// Settled means that the owner has confirmed. Only its release or its death ends this phase.
	Settled
	// Tombstone means that the placement was removed, but a server may still legitimately report it
	// as Settled. No transition is possible until the barrier reaches the removal.
	Tombstone
)

var phases = [...]string{"absent", "pending", "settled", "tombstone"}

// String returns the phase's name in lower case.
func (p Phase) String() string {
	if int(p) < len(phases) {
		return phases[p]
	}
	return "unknown"
}

// AttemptsMax is the maximum number of candidates that one placement is offered to. An attempt
// number must fit in four bits.
const AttemptsMax = 16

// Entry is the placement state of one identity. The zero value is an Absent entry.
type Entry struct {
	// Phase determines which of the other fields are meaningful.
	Phase Phase
	// Owner is the incarnation that owns a Pending or Settled entry.
	Owner Incarnation
	// Epoch is the fencing token of a Pending or Settled entry. It is the epoch of the command that
	// chose the owner.
	Epoch Epoch
	// Attempt is the number of candidates before Owner that failed to activate, 0 to AttemptsMax-1.
	Attempt uint8
	// Draining indicates that the owner of a Settled entry was asked to stop and release it. It
	// does not affect lookups.
	Draining bool
	// Reason records how the owner of a Pending or Settled entry was chosen.
	Reason Reason
	// Removed is the log index of the removal that created a Tombstone.
	Removed uint64
}

// MayRebalance reports whether a rebalancer may move e. A pinned identity's state may exist only on
// its owner.
func (e Entry) MayRebalance() bool {
	return e.Phase == Settled && !e.Draining && e.Reason != ReasonPinned
}

// Reason records how the owner of a placement was chosen. The values are stored in the log and in
// snapshots, and must never be renumbered.
type Reason uint8

// The reasons for a choice.
const (
	// ReasonNone is the reason in entries without an owner.
	ReasonNone Reason = 0
	// ReasonRendezvous means that the member ranked first by [Rendezvous] among eligible members.
	ReasonRendezvous Reason = 1
	// ReasonOnly means that only one member was eligible.
	ReasonOnly Reason = 2
	// ReasonNextCandidate means that the previous candidates failed to activate the identity, or had
	// too many others to activate.
	ReasonNextCandidate Reason = 3
	// ReasonLeastLoaded means that the member had the lowest load relative to its weight.
	ReasonLeastLoaded Reason = 4
	// ReasonLocal means that the request came from the member or from near it.
	ReasonLocal Reason = 5
	// ReasonRandom means that the member was chosen pseudo-randomly from the log position.
	ReasonRandom Reason = 6
	// ReasonProtoActorGo means that the member had the highest protoactor-go score.
	ReasonProtoActorGo Reason = 7
	// ReasonMoved means that an operator moved the identity to the member.
	ReasonMoved Reason = 8
	// ReasonEmptierOfTwo means that [Balanced] drew two members, and the other was no emptier.
	ReasonEmptierOfTwo Reason = 9
	// ReasonEmptiest means that the identity was displaced, and the member had the fewest of its kind
	// relative to its weight.
	ReasonEmptiest Reason = 10
	// ReasonPinned means that the member placed the identity on itself, because it has its state.
	ReasonPinned Reason = 11
)

var reasons = [...]string{
	"none", "rendezvous", "only-eligible", "next-candidate", "least-loaded", "local", "random", "protoactor-go",
	"moved", "emptier-of-two", "emptiest", "pinned",
}

// String returns the reason's name in lower case.
func (r Reason) String() string {
	if int(r) < len(reasons) {
		return reasons[r]
	}
	return "unknown"
}

// Seen returns the effective entry: what readers must see in place of the stored entry e, given the
// liveness of its owner and the barrier. died is the log index at which the owner's incarnation
// ended, or zero if it is alive. It is ignored for entries without an owner.
//
// Seen makes the death of a member with a million placements a single small write. The stored
// entries stay unchanged, and every read passes through Seen, which turns a Settled entry whose
// owner died at r into Tombstone(r). Rewriting each entry would take seconds.
func (e Entry) Seen(died, barrier uint64) Entry {
	switch e.Phase {
	case Pending:
		// No server returns a Pending entry from a local read, so no tombstone is needed.
		if died != 0 {
			return Entry{}
		}
	case Settled:
		if died != 0 {
			return tombstone(died, barrier)
		}
	case Tombstone:
		return tombstone(e.Removed, barrier)
	}
	return e
}

func tombstone(removed, barrier uint64) Entry {
	if removed <= barrier {
		return Entry{}
	}
	return Entry{Phase: Tombstone, Removed: removed}
}
