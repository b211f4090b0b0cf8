package rafttransport

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// logRetention tracks the peers that were sent a snapshot and have not caught up yet. They need the
// log after that snapshot. If the next compaction removed it, they would need the next snapshot
// too, and so on for as long as the load lasts.
type logRetention struct {
	raft  *atomic.Pointer[raft.Raft]
	mu    sync.Mutex
	peers map[raft.ServerID]*retentionPoint
}

// retentionPoint is the part of the log that one peer needs.
type retentionPoint struct {
	index       uint64 // of the snapshot that the peer was sent
	compactions int    // how many compactions have spared the peer's entries
}

// retainedCompactions returns for how many compactions the log is retained for a peer. A peer that
// has not caught up by then may be gone, or slower than the write rate. A large state has fewer,
// because its log grows by the size of a snapshot between two compactions.
func retainedCompactions(snapshotBytes uint64) int {
	return int(min(16, max(2, (1<<30)/max(1, snapshotBytes))))
}

// snapshotSent records that a peer is being sent the snapshot at index.
func (b *logRetention) snapshotSent(id raft.ServerID, index uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.peers == nil {
		b.peers = map[raft.ServerID]*retentionPoint{}
	}
	b.peers[id] = &retentionPoint{index: index}
}

// acknowledged records that a peer has the log up to index. A peer within one message of the end
// has caught up.
func (b *logRetention) acknowledged(id raft.ServerID, index uint64) {
	if index+AppendEntriesMax < b.raft.Load().LastIndex() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.peers, id)
}

// compactionLimit returns the last index that may be deleted when Raft wants to delete up to last.
// The last entry of a snapshot is always retained, because hashicorp/raft reads the entry before
// those that it sends, even after the next snapshot was taken. A server that is not the leader
// retains nothing for peers.
func (b *logRetention) compactionLimit(last uint64, compactionsMax int) uint64 {
	r := b.raft.Load()
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.State() != raft.Leader {
		clear(b.peers)
	}
	last--
	for id, s := range b.peers {
		s.compactions++
		if s.compactions > compactionsMax || !isServer(r, id) {
			delete(b.peers, id)
		} else {
			last = min(last, s.index-1)
		}
	}
	return last
}
