package rafttransport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// AppendEntriesMax is the maximum number of entries in one request. Under load an entry is a batch
// of 32 KiB, so a request has up to 2 MiB.
const AppendEntriesMax = 64

// appendWindow limits the entries per request for each peer. The limit halves after a failed
// request and grows by one after a successful one, like TCP's congestion window (RFC 5681, section
// 3.1). hashicorp/raft always sends a lagging peer the maximum. On a slow link such a request times
// out, or delays heartbeats until they fail, and would be retried unchanged forever.
type appendWindow struct {
	mu     sync.Mutex
	limits map[raft.ServerID]int // only for peers below AppendEntriesMax
}

// limit truncates req to the peer's window. Raft continues after the last entry that remains.
func (p *appendWindow) limit(id raft.ServerID, req *raft.AppendEntriesRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if limit := p.limits[id]; limit > 0 && limit < len(req.Entries) {
		req.Entries = req.Entries[:limit]
	}
}

// record adjusts the peer's window after a request with the given number of entries.
func (p *appendWindow) record(id raft.ServerID, entries int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	limit, limited := p.limits[id]
	switch {
	case entries == 0:
	case err != nil:
		if p.limits == nil {
			p.limits = map[raft.ServerID]int{}
		}
		p.limits[id] = max(1, entries/2)
	case limited && limit+1 < AppendEntriesMax:
		p.limits[id] = limit + 1
	case limited:
		delete(p.limits, id)
	}
}

func (p *appendWindow) prune(removed func(raft.ServerID) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	deletePeers(p.limits, removed)
}
