package raftgroup

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// IsReplaying reports whether this server has started, and has yet to apply the history that it
// holds or that the leader has for it. Its view is then some arbitrary earlier state.
//
// Only a leader can say which entries are committed. So a server that finds none is not replaying:
// it has applied all that it can.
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
	// Raft waits up to two election timeouts to hear of a leader.
	awaitsLeader := g.config.Now().Sub(g.opened) < 2*g.config.Timing.Election
	return leader != "" || awaitsLeader || !g.hasApplied(g.raft.CommitIndex())
}

// hasApplied reports whether the view includes every command up to index. The view's own index can
// stay lower, because Raft's entries, such as a change of servers, do not advance it.
func (g *Group) hasApplied(index uint64) bool {
	applied := g.View().Index
	for ; index > applied; index-- {
		var entry raft.Log
		if err := g.trans.LogStore().GetLog(index, &entry); err != nil {
			// The entry has not arrived, unless it is in a snapshot, which Raft applies as a whole.
			return index <= g.config.Stores.Snapshots.Newest().Load() && index <= g.raft.AppliedIndex()
		}
		if entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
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

// end returns the index at which history ends, if that is known. The log now ends at lastIndex, which
// is lower than at the start if a leader has replaced uncommitted entries.
func (h *replayHorizon) end(lastIndex uint64) (index uint64, isKnown bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(h.committed, min(h.lastIndex, lastIndex)), h.caughtUp.Load()
}
