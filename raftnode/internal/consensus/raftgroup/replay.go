package raftgroup

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// IsReplaying reports whether this server is still catching up after its start. It must first apply the
// history: the entries in its own log, and those that the leader has for it. Until then, its view shows an
// arbitrary earlier state.
//
// Only a leader can tell which entries are committed. So a server that finds no leader stops replaying once
// it has applied the entries that it knows to be committed, because it can do no more.
func (g *Group) IsReplaying() bool {
	if g.hasReplayed.Load() {
		return false
	}
	_, wasConfirmed := g.Age(g.View()) // the leader has confirmed the view at some time since the start
	end, isKnown := g.machine.horizon.end(g.raft.LastIndex())
	if wasConfirmed || (isKnown && g.hasApplied(end)) {
		g.hasReplayed.Store(true)
		return false
	}
	leader, _ := g.Leader()
	// Raft waits for up to two election timeouts to hear from a leader, so the lack of one means nothing
	// before then.
	awaitsLeader := g.config.Now().Sub(g.opened) < 2*g.config.Timing.Election
	return leader != "" || awaitsLeader || !g.hasApplied(g.raft.CommitIndex())
}

// hasApplied reports whether the view includes every command up to index. Comparing the view's index is not
// enough: Raft's own entries, such as a change of servers, do not advance that index. So hasApplied checks
// that the log has only such entries between the two indexes.
func (g *Group) hasApplied(index uint64) bool {
	applied := g.View().Index
	for ; index > applied; index-- {
		var entry raft.Log
		if err := g.trans.LogStore().GetLog(index, &entry); err != nil {
			// The log lacks the entry. Either the entry has not arrived yet, or it is part of a snapshot,
			// which Raft applies as a whole.
			return index <= g.config.Stores.Snapshots.Newest().Load() && index <= g.raft.AppliedIndex()
		}
		if entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}

// replayHorizon tells the history, which a starting server replays, from new entries. The history consists of
// the entries in the server's own log at its start, and those that the leader had committed before the server
// caught up. The decision uses only indexes and terms, and no clock.
type replayHorizon struct {
	// lastIndex and lastTerm are the end of the log at the start. They are set before Raft starts.
	lastIndex, lastTerm uint64

	caughtUp  atomic.Bool
	mu        sync.Mutex
	committed uint64 // the leader's highest commit index before caughtUp was set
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

// observe records the commit index in a leader's request, which must not be a heartbeat. The leader caps the
// commit index at the last entry of the request. So if the two are equal, the leader may have committed more.
// If the commit index is smaller, or the request has no entries, it is the leader's real commit index, and
// the end of the history is known.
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

// isNew reports whether an entry that is being applied is new, and not part of the history.
func (h *replayHorizon) isNew(index, term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	// An entry with an index in the original log is still new if its term is later. It has then replaced an
	// entry that was never committed.
	if index <= h.committed || (index <= h.lastIndex && term <= h.lastTerm) {
		return false
	}
	// A server that becomes the leader after its start gets no request, so observe would never set this.
	h.caughtUp.Store(true)
	return true
}

// end returns the index at which the history ends, and whether that is known yet. lastIndex is the current
// end of the log. It can be lower than at the start, if a leader has replaced uncommitted entries.
func (h *replayHorizon) end(lastIndex uint64) (index uint64, isKnown bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(h.committed, min(h.lastIndex, lastIndex)), h.caughtUp.Load()
}
