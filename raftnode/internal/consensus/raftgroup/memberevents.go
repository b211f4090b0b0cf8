package raftgroup

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// MemberEventType names what happened to a member.
type MemberEventType string

// The types of member events.
const (
	MemberJoined  MemberEventType = "joined"
	MemberLeft    MemberEventType = "left"
	MemberExpired MemberEventType = "expired"
	MemberBlocked MemberEventType = "blocked"
)

// MemberEvent is a membership change that is of interest to operators.
type MemberEvent struct {
	Type  MemberEventType
	Index uint64 // of the log entry
	Name  placement.MemberID
	// Member is the incarnation, or nil for a block, which applies to a name. It must not be
	// modified.
	Member *placement.Member
	// Placements is how many the member owned when it ended, or must release because of a block.
	Placements uint32
	// By and Reason describe a block.
	By, Reason string
}

// reportMembers reports the member events in a log entry. v is the view right after the entry if a
// member ended in it.
func reportMembers(out *fsm.Output, v *snapshot.View, report func(MemberEvent)) {
	for i := range out.Changes {
		switch c := &out.Changes[i]; {
		case c.Type == fsm.MemberJoined:
			report(MemberEvent{Type: MemberJoined, Index: out.Index, Name: c.Member.ID, Member: c.Member})
		case c.Type == fsm.MemberEnded:
			e := MemberEvent{Type: MemberExpired, Index: out.Index, Name: c.Member.ID, Member: c.Member}
			e.Placements = v.Owned(c.Member.Incarnation)
			if c.Member.State == placement.MemberLeft {
				e.Type = MemberLeft
			}
			report(e)
		case c.Type == fsm.BlockAdded && c.Block.Member != "":
			b := c.Block
			report(MemberEvent{Type: MemberBlocked, Index: out.Index, Name: b.Member, Placements: b.Placements, By: b.By, Reason: b.Reason})
		}
	}
}
