package peer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// quorumResultAge is how long the result of a probe is reused. A probe of closed ports finishes
// immediately, so each call that times out would otherwise start its own.
const quorumResultAge = 100 * time.Millisecond

// quorumProbe counts the voters that respond to a handshake.
type quorumProbe struct {
	voters int
	up     atomic.Int64
	done   chan struct{} // closed when every voter has responded or timed out
}

// HasQuorum reports whether a majority of the voters responds before ctx is done.
//
// Concurrent callers share one probe. Without a leader every API call needs the result, and a
// server limits how many handshakes it accepts concurrently.
func (p *Pool) HasQuorum(ctx context.Context, g *raftgroup.Group) bool {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return false
	}
	if p.quorum == nil {
		p.quorum = p.startQuorumProbeLocked(g)
	}
	q := p.quorum
	p.mu.Unlock()
	select {
	case <-q.done:
	case <-ctx.Done():
	}
	return int(q.up.Load()) > q.voters/2
}

// startQuorumProbeLocked sends a handshake to every other voter. The probe clears p.quorum when its
// result is outdated.
func (p *Pool) startQuorumProbeLocked(g *raftgroup.Group) *quorumProbe {
	q := &quorumProbe{done: make(chan struct{})}
	var handshakes sync.WaitGroup
	ctx, cancel := context.WithTimeout(p.ctx, probeTimeout)
	for _, s := range g.Servers() {
		if !s.Voter {
			continue
		}
		q.voters++
		if s.Name == p.config.Name {
			q.up.Add(1)
			continue
		}
		handshakes.Go(func() {
			address, err := p.config.Resolve(s.Name)
			if err != nil {
				return
			}
			if reply, err := p.config.Port.Hello(ctx, address, nil); err == nil && reply.Server == s.Name {
				q.up.Add(1)
			}
		})
	}
	p.tasks.Go(func() {
		defer cancel()
		handshakes.Wait()
		close(q.done)
		ctxtime.Wait(p.ctx, quorumResultAge)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.quorum = nil
	})
	return q
}
