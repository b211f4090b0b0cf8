package read

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/raftnode/internal/leaderwait"
	"github.com/berth/berth/raftnode/internal/peerv1"
	"github.com/berth/berth/raftnode/internal/raftgroup"
	"github.com/berth/berth/snapshot"
)

const (
	// roundTimeout bounds one round. It is long enough for a slow disk, and short enough to leave
	// time to try the next leader.
	roundTimeout = 2 * time.Second
	// roundBackoff is how long a read waits after a failed round.
	roundBackoff = 20 * time.Millisecond
)

// IndexBatcher serves linearizable reads with ReadIndex. It works in rounds, one at a time. In a
// round the leader confirms its leadership by committing an entry, and a follower requests that
// from the leader.
//
// All reads that are waiting when a round starts share its result. A read never joins a round in
// flight, because that round's index may miss a write that completed before the read began.
type IndexBatcher struct {
	config Config
	group  func() *raftgroup.Group
	ctx    context.Context
	tasks  *sync.WaitGroup
	failed leaderwait.Queue // the reads whose round has failed

	mu      sync.Mutex
	next    *round // nil if no read is waiting for a round
	running bool
	closed  bool
}

type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// NewIndexBatcher returns an IndexBatcher for the Raft group that g returns, which is nil until the
// server has a cluster. Rounds run in tasks, and are canceled with ctx.
func NewIndexBatcher(ctx context.Context, tasks *sync.WaitGroup, g func() *raftgroup.Group, c Config) *IndexBatcher {
	return &IndexBatcher{config: c, group: g, ctx: ctx, tasks: tasks}
}

// Close rejects further reads, so that no goroutine is added to tasks afterwards.
func (b *IndexBatcher) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// View returns a view that includes every write acknowledged before the call. It retries until ctx
// is done or too many reads wait. The error then wraps that cause and the last failed round's error.
func (b *IndexBatcher) View(ctx context.Context) (*snapshot.View, error) {
	ticket := b.failed.Ticket()
	defer ticket.Done()
	lastErr := error(raftgroup.ErrNotLeader)
	for {
		index, err := b.awaitRound(ctx)
		if err == nil {
			return b.group().AwaitIndex(ctx, index)
		}
		if ctx.Err() == nil || !errors.Is(err, ctx.Err()) {
			lastErr = err
		}
		if err := ticket.Wait(ctx, roundBackoff, b.mayProceed); err != nil {
			return nil, fmt.Errorf("%w: %w", err, lastErr)
		}
		if b.ctx.Err() != nil {
			return nil, raftgroup.ErrClosed
		}
	}
}

// mayProceed reports whether there is a leader, or the server is closing.
func (b *IndexBatcher) mayProceed() bool {
	if b.ctx.Err() != nil {
		return true
	}
	g := b.group()
	return g != nil && g.HasLeader()
}

// awaitRound joins the next round and returns its read index.
func (b *IndexBatcher) awaitRound(ctx context.Context) (uint64, error) {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return 0, raftgroup.ErrClosed
	}
	if b.next == nil {
		b.next = &round{done: make(chan struct{})}
	}
	r := b.next
	if !b.running {
		b.running = true
		b.tasks.Go(b.run)
	}
	b.mu.Unlock()
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run executes rounds until no read is waiting.
func (b *IndexBatcher) run() {
	for {
		b.mu.Lock()
		r := b.next
		b.next = nil
		if r == nil {
			b.running = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		ctx, cancel := context.WithTimeout(b.ctx, roundTimeout)
		start := b.config.Now()
		if r.index, r.err = b.readIndex(ctx); r.err == nil {
			b.group().Prove(r.index, start)
		}
		cancel()
		close(r.done)
	}
}

// readIndex gets a read index from the leader, which may be this server.
func (b *IndexBatcher) readIndex(ctx context.Context) (uint64, error) {
	g := b.group()
	if g == nil {
		return 0, errors.New("the server is not part of a cluster yet")
	}
	if g.Tenure() != nil {
		p, err := g.CheckLeadership(ctx, 0)
		return p.Index, err
	}
	leader, _ := g.Leader()
	if leader == "" || leader == b.config.Name {
		return 0, raftgroup.ErrNotLeader
	}
	conn, err := b.config.Conn(leader)
	if err != nil {
		return 0, err
	}
	ctx, cancel := g.WhileLeads(ctx, leader)
	defer cancel()
	resp, err := peerv1.NewPeerClient(conn).ReadIndex(ctx, &peerv1.ReadIndexRequest{})
	return resp.GetIndex(), err
}
