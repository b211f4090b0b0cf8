package fsm

import (
	"cmp"
	"errors"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// A block is in force while its record is in the list. It expires with the first entry whose time
// reaches its end, at most 256 per entry. Comparing times on each read instead would let the state
// change without an entry. If the replicated clock is ahead of the wall clock, the leader advances
// it at half speed: stopping it would prolong short blocks, and full speed would never correct it.
//
// The command that blocks an identity also evicts it. A blocked member cannot join, and gets no
// placements, confirmations or keepalives. The leader evicts its placements, and ends each
// incarnation once it is empty or its lease has expired. Removing a block does not undo evictions or
// revive an incarnation, because its shutdown is already in progress. A block releases no locks,
// because sessions are not tied to members.
//
// The machine counts consecutive crashes per identity, and adds an ordinary block for the backoff.
// The counts are replicated, because a leader that changes often would never see a loop in its own
// memory. A refusal is not a crash. Neither is a member's death: only the leader sees when a stream
// broke, so it attributes deaths in its own memory. A crash never changes an existing block. From
// level 4, neither does a Block by "berth" change that of another author, and Place starts with the
// candidate after the member of the last crash. Other failure reasons are not stored, so after a
// failover a caller sees only the reasons of later attempts.

// Block adds a member or an identity to the block list, or updates its entry.
//
// A blocked member receives no placements and may not join. Its existing incarnations keep their
// placements until they release them or their leases expire. They stay blocked even after the block
// ends. A blocked identity cannot be placed, and its current owner is asked to release it.
// From [OfferLevel] on, a block by [BlockedByCrashes] never replaces that of another author.
//
// Verdicts: Done, Already, LimitReached. For an identity, Done comes with the resulting entry.
type Block struct {
	snapshot.Subject
	// Reason and By are human-readable and record why the block was added and by whom. Their limits
	// are placement.ReasonBytesMax and snapshot.BlockByBytesMax.
	Reason, By string
	// Until is when the block expires on the replicated clock, in Unix milliseconds. Zero means
	// that it lasts until it is removed.
	Until uint64
	// Lasts is an alternative to Until: the duration of the block from when it is applied, in
	// milliseconds. A relative duration keeps the command identical across retries.
	Lasts uint64
}

// Unblock removes a member or an identity from the block list. The member may then join as a new
// incarnation; the blocked incarnation still ends. Evictions that the block caused are not undone.
// An identity's crash count is reset.
//
// Verdicts: Done, NotBlocked.
type Unblock struct{ snapshot.Subject }

// Validate checks the subject and the texts, and that at most one of Until and Lasts is set.
func (c *Block) Validate() error {
	if c.Until != 0 && c.Lasts != 0 {
		return errors.New("a block cannot have both an end time and a duration")
	}
	b := snapshot.Block{Subject: c.Subject, Reason: c.Reason, By: c.By, Until: c.Until}
	return b.Validate()
}

// timeMax is the maximum value of the replicated clock.
const timeMax = 1<<64 - 1

// blocksEndedMax is the maximum number of blocks that expire per log entry. If more are due, the
// rest expire with the following entries.
const blocksEndedMax = 256

// advanceTime advances the replicated clock, and expires crash counts and blocks. A block is in
// force exactly as long as it is in the list; readers never compare its end with a clock.
func (m *Machine) advanceTime(ms uint64) {
	m.edit.AdvanceTime(ms)
	m.edit.ForgetCrashes(crashesExpiredMax)
	for range blocksEndedMax {
		b, ok := m.edit.BlockOver()
		if !ok {
			return
		}
		m.unblock(b.Subject)
	}
}

func (m *Machine) applyBlock(b []byte) (Result, error) {
	c, err := decodeBlock(b, opBlock)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	next := snapshot.Block{Subject: c.Subject, Reason: c.Reason, By: c.By, Since: m.edit.View().Time, Until: c.Until}
	if c.Lasts != 0 {
		next.Until = next.Since + min(c.Lasts, timeMax-next.Since)
	}
	old, blocked := m.edit.View().Block(c.Subject)
	if blocked && c.By == BlockedByCrashes && old.By != BlockedByCrashes && m.atOfferLevel() {
		return Result{Verdict: placement.Already}, nil
	}
	if blocked {
		if next.Since, next.Caller = old.Since, old.Caller; next == old {
			return Result{Verdict: placement.Already}, nil
		}
	}
	next.Caller = m.caller.name
	if err := m.edit.PutBlock(next); err != nil {
		return Result{Verdict: placement.LimitReached}, nil
	}
	m.blockChanged(BlockAdded, next)
	if c.Member != "" {
		m.blockIncarnations(c.Member)
		return Result{Verdict: placement.Done}, nil
	}
	r := m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) { return e.Evict(0) })
	r.Verdict = placement.Done // whether or not there was anything to evict
	return r, nil
}

func (m *Machine) applyUnblock(b []byte) (Result, error) {
	c, err := decodeBlock(b, opUnblock)
	if err != nil || c.Subject.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	if _, blocked := m.edit.View().Block(c.Subject); !blocked {
		return Result{Verdict: placement.NotBlocked}, nil
	}
	m.unblock(c.Subject)
	m.edit.DropCrash(c.Identity) // an explicit unblock resets the backoff
	return Result{Verdict: placement.Done}, nil
}

func (m *Machine) unblock(s snapshot.Subject) {
	old, _ := m.edit.View().Block(s)
	m.edit.DropBlock(s)
	m.blockChanged(BlockRemoved, old)
}

// blockIncarnations permanently blocks the live incarnations of a member. The current one becomes
// Blocked, and superseded ones become Barred.
func (m *Machine) blockIncarnations(id placement.MemberID) {
	v := m.edit.View()
	if member := v.Roster.Find(id); member != nil && member.State != placement.MemberBlocked {
		next := *member
		next.State, next.Drained = placement.MemberBlocked, member.State == placement.MemberDraining
		m.edit.SetMember(&next)
		m.rosterChanged(MemberChanged, &next)
	}
	if m.aliveCount == v.Roster.Len() {
		return // no incarnation is superseded
	}
	var superseded []*placement.Member
	for member := range v.Members() {
		if member.ID == id && member.State == placement.MemberSuperseded {
			superseded = append(superseded, member)
		}
	}
	slices.SortFunc(superseded, func(a, b *placement.Member) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	for _, member := range superseded {
		next := *member
		next.State, next.Drained, next.DrainRate = placement.MemberBarred, false, 0
		m.edit.SetMember(&next)
		m.rosterChanged(MemberChanged, &next)
	}
}

// blockChanged records a change to the block list. b's strings must not alias the log entry.
func (m *Machine) blockChanged(t ChangeType, b snapshot.Block) {
	if !m.Observed {
		return
	}
	v, change := m.edit.View(), &BlockChange{Block: b}
	switch {
	case t == BlockRemoved:
	case b.Member == "":
		if e, _ := v.Lookup(b.Identity); e.Owner != 0 {
			change.Placements = 1
		}
	default:
		if member := v.Roster.Find(b.Member); member != nil {
			load := v.MemberLoad(member.Incarnation)
			change.Placements = load.Settled + load.Pending
		}
	}
	m.recordChange(Change{Type: t, Block: change})
}
