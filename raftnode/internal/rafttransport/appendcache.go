package rafttransport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// emptyAppendCache holds each peer's last response to an AppendEntries request without entries.
// hashicorp/raft resends the commit index after every commit timeout, even if it has not changed.
// With a timeout of 10 ms, those redundant requests are four fifths of an idle cluster's messages.
type emptyAppendCache struct {
	mu    sync.Mutex
	peers map[raft.ServerID]cachedAppend
}

// cachedAppend is a request without entries, and its response.
type cachedAppend struct {
	sentAt   time.Time
	key      appendKey
	response raft.AppendEntriesResponse
}

// appendKey is the content of a request without entries.
type appendKey struct{ term, entry, entryTerm, committed uint64 }

func appendKeyOf(req *raft.AppendEntriesRequest) appendKey {
	return appendKey{req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex}
}

// lookup fills in resp and returns true if the peer acknowledged the same request less than maxAge
// ago. Raft counts a cached response as contact, so a partitioned leader steps down up to maxAge
// later.
func (k *emptyAppendCache) lookup(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, maxAge time.Duration) bool {
	if len(req.Entries) > 0 {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	last, ok := k.peers[id]
	if !ok || last.key != appendKeyOf(req) || time.Since(last.sentAt) >= maxAge {
		return false
	}
	*resp = last.response
	return true
}

// record caches a peer's response to a request that was sent at the given time.
func (k *emptyAppendCache) record(id raft.ServerID, at time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if len(req.Entries) > 0 || !resp.Success {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.peers == nil {
		k.peers = map[raft.ServerID]cachedAppend{}
	}
	k.peers[id] = cachedAppend{at, appendKeyOf(req), *resp}
}
