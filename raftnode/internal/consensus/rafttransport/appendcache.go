package rafttransport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// emptyAppendCache holds each peer's last response to an AppendEntries request without entries.
// hashicorp/raft resends the commit index after every commit timeout, even if it has not changed.
// The cache saves those messages. If the peer knows that the whole log is committed, the cache also
// holds the request until there is a new entry, so that the commit timer of an idle leader stops.
//
// Raft counts a cached response as contact. So a response expires a quarter of an election timeout
// after the latest real one, which may be a heartbeat's. A partitioned leader steps down at most that
// much later, and a lost heartbeat is followed by a request on another connection.
type emptyAppendCache struct {
	election time.Duration

	mu      sync.Mutex
	peers   map[raft.ServerID]*cachedAppend
	written uint64 // last index of the latest log write, which may be in progress
}

// cachedAppend is a request without entries, and its response.
type cachedAppend struct {
	key         appendKey
	response    raft.AppendEntriesResponse
	at, expires time.Time
	hold        *time.Timer // ends the wait of a held request; nil if there is none
}

// appendKey is the content of a request without entries.
type appendKey struct{ term, entry, entryTerm, committed uint64 }

func appendKeyOf(req *raft.AppendEntriesRequest) appendKey {
	return appendKey{req.Term, req.PrevLogEntry, req.PrevLogTerm, min(req.LeaderCommitIndex, req.PrevLogEntry)}
}

// serve fills in resp and returns true if the peer does not need req. It may block first. deposed
// reports whether Raft is about to stop replicating to the peer.
func (k *emptyAppendCache) serve(
	id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, deposed func() bool,
) bool {
	if len(req.Entries) > 0 {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.peers[id]
	if c == nil || c.key != appendKeyOf(req) || deposed() {
		return false
	}
	if c.key.committed >= k.written {
		hold := time.NewTimer(time.Until(c.expires))
		c.hold = hold
		k.mu.Unlock()
		<-hold.C
		k.mu.Lock()
		c.hold = nil
	}
	if !time.Now().Before(c.expires) {
		return false
	}
	*resp = c.response
	return true
}

// record caches a peer's response.
func (k *emptyAppendCache) record(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if len(req.Entries) > 0 || !resp.Success {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if old := k.peers[id]; old != nil {
		old.release()
	}
	k.peers[id] = &cachedAppend{key: appendKeyOf(req), response: *resp, at: now, expires: now.Add(k.election / 4)}
}

// recordHeartbeat extends a peer's response, for up to four election timeouts. After a failure it
// discards the response, because the peer may have restarted and lost its commit index.
func (k *emptyAppendCache) recordHeartbeat(id raft.ServerID, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch c := k.peers[id]; {
	case c == nil:
	case ok && time.Since(c.at) < 4*k.election:
		c.expires = time.Now().Add(k.election / 4)
		if c.hold != nil {
			c.hold.Reset(k.election / 4)
		}
	default:
		c.expires = time.Time{}
		c.release()
		delete(k.peers, id)
	}
}

// recordWrite releases the held requests before the log is written up to index.
func (k *emptyAppendCache) recordWrite(index uint64) {
	k.mu.Lock()
	k.written = index
	k.mu.Unlock()
	k.releaseAll()
}

func (k *emptyAppendCache) releaseAll() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range k.peers {
		c.release()
	}
}

func (k *emptyAppendCache) prune(removed func(raft.ServerID) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, c := range k.peers {
		if removed(id) {
			c.release()
			delete(k.peers, id)
		}
	}
}

func (c *cachedAppend) release() {
	if c.hold != nil {
		c.hold.Reset(0)
		c.hold = nil
	}
}

// observe is a [raft.FilterFn] that releases the held requests when Raft's state changes. A deposed
// leader sends heartbeats until they have returned.
func (k *emptyAppendCache) observe(o *raft.Observation) bool {
	if _, ok := o.Data.(raft.RaftState); ok {
		k.releaseAll()
	}
	return false
}
