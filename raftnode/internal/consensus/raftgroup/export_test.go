package raftgroup

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// ApplyRaw passes an entry directly to Raft, bypassing the batcher, and does not wait for it.
func (g *Group) ApplyRaw(data []byte) { _ = g.raft.Apply(data, 0) }

// HoldNext blocks the batcher's next entry before it is passed to Raft. made is closed once it
// blocks.
func (g *Group) HoldNext() (made <-chan struct{}, release func()) {
	b, waits, free := g.batcher, make(chan struct{}), make(chan struct{})
	b.mu.Lock()
	defer b.mu.Unlock()
	inner := b.propose
	var held atomic.Bool
	b.propose = func(data []byte) raft.ApplyFuture {
		if held.CompareAndSwap(false, true) {
			close(waits)
			<-free
		}
		return inner(data)
	}
	return waits, func() { close(free) }
}

// Refused ends the tenure as if Raft had rejected an entry during a leadership transfer.
func (g *Group) Refused() { g.leader.reportLost(g.Tenure()) }

// ChecksWaiting returns how many callers wait for a pulse that is not proposed yet.
func (g *Group) ChecksWaiting() int { return g.batcher.waiting() }

func (b *batcher) waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.checks.Len()
}
