package events

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Type is the type of an event.
type Type uint8

// The event types.
const (
	// Placed means that the member was chosen as the owner.
	Placed Type = iota + 1
	// Settled means that the owner confirmed the placement.
	Settled
	// Failed means that the chosen owner did not activate the identity.
	Failed
	// Stopping means that the owner was asked to stop and release the identity.
	Stopping
	// Removed means that the settled or pending owner no longer has the identity.
	Removed
	// MemberEnded means that the member is no longer live. This removes all its placements, which
	// get no events of their own; see [Ring.View].
	MemberEnded

	// MemberJoined means that a new incarnation of a member started.
	MemberJoined
	// MemberChanged means that the member started or stopped being draining, cordoned, blocked,
	// superseded or unhealthy.
	MemberChanged
	// RemovalsCompleted means that the removals after Detail.From and up to Detail.To have reached
	// all servers.
	RemovalsCompleted
	// SessionOpened means that Detail.Session was opened.
	SessionOpened
	// SessionEnded means that Detail.Session was closed or expired.
	SessionEnded
	// LockQueued means that the claim is waiting for the lock.
	LockQueued
	// LockGranted means that the claim holds the lock.
	LockGranted
	// LockReleased means that the claim was removed.
	LockReleased
	// LockLost means that the claim was revoked from its session.
	LockLost
	// KindChanged means that the settings of Identity.Kind changed.
	KindChanged
	// BlockAdded means that Detail.Block was added to the block list.
	BlockAdded
	// BlockRemoved means that Detail.Block was removed from the block list.
	BlockRemoved
	// RetryThrottled means that Identity crashed too many times in a row and is not placed while
	// Detail.Block is in the block list. It immediately follows that block's BlockAdded event.
	RetryThrottled
	// LeaderChanged means that a tenure of Detail.Server started.
	LeaderChanged

	typeCount // including zero, which is no type
)

// Types is a set of event types.
type Types uint32

// AllTypes is the set of all event types.
const AllTypes Types = 1<<typeCount - 1

// With returns the set with t added.
func (s Types) With(t Type) Types { return s | 1<<t }

// Has reports whether t is in the set.
func (s Types) Has(t Type) bool { return s&(1<<t) != 0 }

var typeNames = [...]string{
	"unknown", "placed", "settled", "failed", "stopping", "removed", "member ended", "member joined", "member changed",
	"removals completed", "session opened", "session ended", "lock queued", "lock granted", "lock released", "lock lost",
	"kind changed", "block added", "block removed", "retry throttled", "leader changed",
}

// String returns the name of the type in lower case.
func (t Type) String() string {
	if int(t) < len(typeNames) {
		return typeNames[t]
	}
	return typeNames[0]
}

// Event is one change to the replicated state.
type Event struct {
	// Index is the log entry that caused the event, and Position is the command's position in that
	// entry. Time is the leader's wall clock in Unix milliseconds.
	Index    uint64
	Time     uint64
	Position int
	Type     Type
	// Stop is set for Stopping. It is set for Removed if the cluster ended a pending placement, or if a
	// draining owner released it unasked.
	Stop Stop
	// Cause is the command that caused the event. Request is its request ID, or zero.
	Cause   fsm.Cause
	Request snapshot.RequestID
	// Was is the phase of a placement that ended. Now is the phase of a Placed event: Settled if
	// the kind settles on placement.
	Was, Now placement.Phase
	// Caller is the command's authenticated caller, if any.
	Caller string
	// Failure is set for Failed and RetryThrottled.
	Failure placement.Failure
	// Reason is set for Placed. It records how the member was chosen.
	Reason placement.Reason
	// Identity is set for placement events (Placed to Removed) and RetryThrottled. For KindChanged,
	// only its Kind is set.
	Identity placement.Identity
	// Member, Incarnation and Epoch identify the current or previous owner and its placement.
	Member      placement.MemberID
	Incarnation placement.Incarnation
	Epoch       placement.Epoch
	// Cut is set for a Placed event if the identity was pending on another member that ended
	// earlier in the same log entry. It is the removal of that pending placement, which [Ring.View]
	// does not show, so a watcher must send it before this event. It must not be modified.
	Cut *Event
	// Detail is nil for placement events and set for all other types. It must not be modified.
	Detail *Detail
}

// isAmong reports whether the event or its Cut has one of the types.
func (e *Event) isAmong(types Types) bool {
	return types.Has(e.Type) || (e.Cut != nil && types.Has(e.Cut.Type))
}

// Detail holds the data of an event that is not about a single placement.
type Detail struct {
	// Member is set for member events and is the member's state at that time. It must not be
	// modified.
	Member *placement.Member
	// Owned is the number of placements that a member had when it ended. [Ring.View] lists them.
	Owned uint32
	// From and To bound the log indexes of completed removals. From is exclusive and To inclusive.
	From, To uint64
	// Session is set for session and lock events. Lock is set for lock events and must not be
	// modified.
	Session placement.SessionID
	Lock    *fsm.LockClaim
	// Block is set for block list events and RetryThrottled. It must not be modified.
	Block *fsm.BlockChange
	// Settings is set for KindChanged, and Health for a change of a member's health. They must not be
	// modified.
	Settings *fsm.SettingsChange
	Health   *fsm.HealthChange
	// Server and Term identify the new leader in a LeaderChanged event.
	Server string
	Term   uint64
}

// detailTypes maps each change type other than PlacementChanged to its event type.
var detailTypes = [...]Type{
	fsm.MemberJoined: MemberJoined, fsm.MemberChanged: MemberChanged, fsm.MemberEnded: MemberEnded,
	fsm.RemovalsCompleted: RemovalsCompleted, fsm.SessionOpened: SessionOpened, fsm.SessionEnded: SessionEnded,
	fsm.LockQueued: LockQueued, fsm.LockGranted: LockGranted, fsm.LockReleased: LockReleased, fsm.LockLost: LockLost,
	fsm.KindChanged: KindChanged, fsm.BlockAdded: BlockAdded, fsm.BlockRemoved: BlockRemoved, fsm.RetryThrottled: RetryThrottled,
}

// setOrigin sets the fields that all events of a change share. Like the other setters it fills in a
// zeroed event in place, because an event is too large to copy cheaply.
func (e *Event) setOrigin(out *fsm.Output, c *fsm.Change) {
	e.Index, e.Time, e.Position = out.Index, out.Time, c.Position
	e.Cause, e.Request, e.Caller, e.Identity = c.Cause, c.Request, c.Caller, c.Identity
}

// setMember sets the event's member, unless m is nil.
func (e *Event) setMember(m *placement.Member) {
	if m != nil {
		e.Member, e.Incarnation = m.ID, m.Incarnation
	}
}

// setDetailed makes e the event of a change other than PlacementChanged, with d as its detail. from
// is the barrier before the change.
func (e *Event) setDetailed(out *fsm.Output, c *fsm.Change, d *Detail, from uint64, v *snapshot.View) {
	e.setOrigin(out, c)
	e.Type, e.Detail = detailTypes[c.Type], d
	d.Member, d.Session, d.Lock, d.Block = c.Member, c.Session, c.Lock, c.Block
	d.Settings, d.Health = c.Settings, c.Health
	m := c.Member
	switch {
	case e.Type == RetryThrottled:
		m, e.Epoch, e.Failure = c.Former, c.Before.Epoch, *c.Failed
	case e.Type == RemovalsCompleted:
		d.From, d.To = from, out.Barrier
	case e.Type == MemberEnded && v != nil && v.Index == out.Index:
		d.Owned = v.Owned(c.Member.Incarnation)
	}
	e.setMember(m)
}

// cutEvent returns the Removed event for the pending placement that c replaced after its member
// ended. See Event.Cut.
func cutEvent(out *fsm.Output, c *fsm.Change) *Event {
	var e Event
	e.setOrigin(out, c)
	e.Type, e.Was, e.Cause, e.Request, e.Caller = Removed, c.Cut.Phase, fsm.CauseExpire, snapshot.RequestID{}, ""
	if c.Former.State == placement.MemberLeft {
		e.Cause = fsm.CauseLeave
	}
	e.Member, e.Incarnation, e.Epoch = c.Former.ID, c.Former.Incarnation, c.Cut.Epoch
	return &e
}

// setEnded makes e the event for the placement that c ended.
func (e *Event) setEnded(out *fsm.Output, c *fsm.Change) {
	e.setOrigin(out, c)
	e.setMember(c.Former)
	e.Type, e.Epoch, e.Was = Removed, c.Before.Epoch, c.Before.Phase
	e.Stop = stopOf(c, c.Former)
	if c.Cause == fsm.CauseFail {
		e.Type = Failed
	}
	if c.Failed != nil {
		e.Failure = *c.Failed
	}
}

// ownerEventType returns the type of the event for the placement that c leaves, or zero if it has
// none.
func ownerEventType(c *fsm.Change) Type {
	switch before, after := &c.Before, &c.Entry; {
	case after.Owner == 0:
	case before.Epoch != after.Epoch:
		return Placed
	case before.Phase != after.Phase:
		return Settled
	case after.Draining && !before.Draining:
		return Stopping
	}
	return 0
}

// setOwned makes e the event of type t for the placement that c leaves.
func (e *Event) setOwned(t Type, out *fsm.Output, c *fsm.Change) {
	e.setOrigin(out, c)
	e.setMember(c.Member)
	e.Type, e.Epoch = t, c.Entry.Epoch
	if t == Stopping {
		e.Stop = stopOf(c, c.Member)
	}
	if t != Placed {
		return
	}
	e.Reason, e.Now = c.Entry.Reason, c.Entry.Phase
	if c.Cut != nil {
		e.Cut = cutEvent(out, c)
	}
}
