package bootstrap

import (
	"sync"
	"time"
)

const (
	// probeGap is the gap after which a series of foreign probes has stopped.
	probeGap = 2 * helloInterval
	// probePersistence is how long a cluster must keep probing before this server concludes that no
	// other server has its name. If all servers of a cluster move, they probe a peer's old address
	// until the peer starts at its new one.
	probePersistence = 30 * time.Second
)

// foreignProbes tracks Raft connections that are addressed to this server's name but come from a
// cluster that it does not belong to. They suggest that the server has lost the disk that it had in
// that cluster.
type foreignProbes struct {
	mu     sync.Mutex
	sender string    // of the last probe
	last   time.Time // time of the last probe
	since  time.Time // start of the current series
}

// record records a probe from sender.
func (p *foreignProbes) record(sender string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Sub(p.last) >= probeGap {
		p.since = now
	}
	p.sender, p.last = sender, now
}

// lastSender returns the sender of the last probe, or "" if there was none.
func (p *foreignProbes) lastSender() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sender
}

// active reports whether a series of probes is in progress.
func (p *foreignProbes) active() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.last) < probeGap
}

// persistentFrom reports whether the current series has lasted for probePersistence and its last
// probe came from sender.
func (p *foreignProbes) persistentFrom(sender string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sender == sender && time.Since(p.last) < probeGap && time.Since(p.since) >= probePersistence
}
