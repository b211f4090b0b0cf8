package raftgroup

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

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

// replayHorizon separates the history that a starting server applies from the entries that are new.
// History is what its own log held at the start, and what the leader had committed before the
// server caught up. No clock is involved.
type replayHorizon struct {
	// lastIndex and lastTerm are the end of the log at the start. They are set before Raft starts.
	lastIndex, lastTerm uint64

	caughtUp  atomic.Bool
	mu        sync.Mutex
	committed uint64 // by the leader, until caughtUp
}

// begin records the end of the log.
func (h *replayHorizon) begin(logs raft.LogStore) (err error) {
	if h.lastIndex, err = logs.LastIndex(); err != nil || h.lastIndex == 0 {
		return err
	}
	var last raft.Log
	err = logs.GetLog(h.lastIndex, &last)
	h.lastTerm = last.Term
	return err
}

// observe reads the commit index from a leader's request, which must not be a heartbeat. The leader
// caps that index at the last entry of the request, so only a smaller index, or a request without
// entries, shows the real one.
func (h *replayHorizon) observe(req *raft.AppendEntriesRequest) {
	if h.caughtUp.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.committed = max(h.committed, req.LeaderCommitIndex)
	if n := uint64(len(req.Entries)); n == 0 || req.LeaderCommitIndex < req.PrevLogEntry+n {
		h.caughtUp.Store(true)
	}
}

// isNew reports whether an entry that is being applied is not history.
func (h *replayHorizon) isNew(index, term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	// An entry of a later term has replaced one that was never committed.
	if index <= h.committed || (index <= h.lastIndex && term <= h.lastTerm) {
		return false
	}
	h.caughtUp.Store(true) // a server that leads first gets no request
	return true
}
