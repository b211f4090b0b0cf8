package fsm

import (
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Move asks the owner of an identity to stop and release it, and records a target member. The next
// [Place], from any client, assigns the identity to the target if it is still eligible. The record
// is removed by that Place, by an [Evict] of the identity, or when the target no longer has a
// current incarnation. A zero Epoch matches any placement.
//
// Verdicts:
//   - Done with the resulting entry, which is draining, or Absent if it was not yet confirmed.
//   - Already if this move is in progress, or the target owns the identity and was not asked to
//     release it.
//   - Unsettled, NotPlaced, EpochMismatch, Blocked, MemberUnknown, NotEligible, LimitReached.
type Move struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	To       placement.MemberID
}

// Validate checks the identity and the target's name.
func (c *Move) Validate() error {
	if err := c.Identity.Validate(); err != nil {
		return err
	}
	return c.To.Validate()
}

func (m *Machine) applyMove(b []byte) (Result, error) {
	c, err := decodeMove(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	return m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		after, verdict := e.Evict(c.Epoch)
		if !verdict.OK() {
			return e, verdict
		}
		if v := m.checkMove(&c, &e); v != placement.Done {
			return e, v
		}
		if err := m.edit.PutMove(snapshot.Move{Identity: c.Identity, To: c.To}); err != nil {
			return e, placement.LimitReached
		}
		return after, placement.Done // even if it was already draining: the target is new
	}), nil
}

// checkMove returns Done if the move can start, and otherwise the verdict to return.
func (m *Machine) checkMove(c *Move, e *placement.Entry) placement.Verdict {
	v := m.edit.View()
	if _, blocked := v.Block(snapshot.Subject{Identity: c.Identity}); blocked {
		return placement.Blocked
	}
	to := v.Roster.Find(c.To)
	if to == nil {
		return placement.MemberUnknown
	}
	if to.Incarnation == e.Owner && !e.Draining {
		return placement.Already
	}
	if move, ok := v.Move(c.Identity); ok && move.To == c.To && e.Draining {
		return placement.Already
	}
	// The current owner will have capacity for the identity once it has released it.
	if !m.isCandidate(to, c.Identity) || (to.Incarnation != e.Owner && m.isFull(to, c.Identity)) {
		return placement.NotEligible
	}
	return placement.Done
}

// isEligible reports whether id can be placed on member now.
func (m *Machine) isEligible(member *placement.Member, id placement.Identity) bool {
	return m.isCandidate(member, id) && !m.isFull(member, id)
}

// isCandidate reports whether member may own identities of id's kind, ignoring capacity.
func (m *Machine) isCandidate(member *placement.Member, id placement.Identity) bool {
	return slices.Contains(m.plan(id.Kind).candidates, member)
}

// isFull reports whether member has no capacity for id.
func (m *Machine) isFull(member *placement.Member, id placement.Identity) bool {
	defer m.clearQuery()
	return m.prepareQuery(m.plan(id.Kind), placement.Query{Identity: id}).Full(member)
}

// moveTarget returns the target of id's move as a choice. ok is false if no move is in progress or
// the target is not eligible.
func (m *Machine) moveTarget(id placement.Identity) (c placement.Choice, ok bool) {
	v := m.edit.View()
	move, ok := v.Move(id)
	if !ok {
		return placement.Choice{}, false
	}
	to := v.Roster.Find(move.To)
	if to == nil || !m.isEligible(to, id) {
		return placement.Choice{}, false
	}
	return placement.Choice{Owner: to.Incarnation, Reason: placement.ReasonMoved}, true
}
