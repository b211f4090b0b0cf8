package read

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/termprobe"
	"github.com/berth/berth/raftnode/internal/peers/leaderwait"
	"github.com/berth/berth/raftnode/internal/peers/peerv1"
	"github.com/berth/berth/raftnode/internal/worker"
	"github.com/berth/berth/snapshot"
)

const (
	// RoundTimeout bounds one round. It is long enough for a slow disk, and short enough to leave
	// time to try the next leader.
	RoundTimeout = 2 * time.Second
	// roundBackoff is how long a read waits after a failed round.
	roundBackoff = 20 * time.Millisecond
)

// IndexBatcher serves linearizable reads with ReadIndex. It works in rounds, one at a time. In a
// round the leader confirms its leadership, and a follower requests that from the leader. Lookups
// have their own series of rounds, which use term probes and so do not wait behind a commit.
//
// All reads that are waiting when a round starts share its result. A read never joins a round in
// flight, because that round's index may miss a write that completed before the read began.
type IndexBatcher struct {
	config  Config
	group   func() *raftgroup.Group
	ctx     context.Context
	tasks   *sync.WaitGroup
	workers *worker.Pool     // runs the rounds
	failed  leaderwait.Queue // the reads whose round has failed

	mu             sync.Mutex
	lookups, other series
	closed         bool
}

// series is the rounds for one class of reads.
type series struct {
	mayProbe bool
	next     *round // nil if no read is waiting for a round
	running  bool
}

type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// NewIndexBatcher returns an IndexBatcher for the Raft group that g returns, which is nil until the
// server has a cluster. Rounds run in tasks, and are canceled with ctx.
func NewIndexBatcher(ctx context.Context, tasks *sync.WaitGroup, g func() *raftgroup.Group, c Config) *IndexBatcher {
	b := &IndexBatcher{config: c, group: g, ctx: ctx, tasks: tasks}
	b.workers = worker.NewPool(ctx.Done())
	b.lookups.mayProbe = true
	return b
}

// Close rejects further reads, so that no goroutine is added to tasks afterwards.
func (b *IndexBatcher) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

// View returns a view that includes every write acknowledged before the call. It retries until ctx
// is done or too many reads wait. The error then wraps that cause and the last failed round's error.
//
// It commits an entry. That shows that the cluster can write, advances the replicated clock, and
// ends the blocks that have expired.
func (b *IndexBatcher) View(ctx context.Context) (*snapshot.View, error) {
	return b.view(ctx, &b.other)
}

// LookupView is like [IndexBatcher.View], but usually writes nothing. Use it to read only placements.
func (b *IndexBatcher) LookupView(ctx context.Context) (*snapshot.View, error) {
	return b.view(ctx, &b.lookups)
}

func (b *IndexBatcher) view(ctx context.Context, s *series) (*snapshot.View, error) {
	ticket := b.failed.Ticket()
	defer ticket.Done()
	lastErr := error(raftgroup.ErrNotLeader)
	for {
		index, err := b.awaitRound(ctx, s)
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
func (b *IndexBatcher) awaitRound(ctx context.Context, s *series) (uint64, error) {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return 0, raftgroup.ErrClosed
	}
	if s.next == nil {
		s.next = &round{done: make(chan struct{})}
	}
	r := s.next
	if !s.running {
		s.running = true
		b.tasks.Add(1)
		b.workers.Go(func() {
			defer b.tasks.Done()
			b.run(s)
		})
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
func (b *IndexBatcher) run(s *series) {
	for {
		b.mu.Lock()
		r := s.next
		s.next = nil
		if r == nil {
			s.running = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		ctx, cancel := context.WithTimeout(b.ctx, RoundTimeout)
		start := b.config.Now()
		if r.index, r.err = b.readIndex(ctx, s.mayProbe); r.err == nil {
			b.group().RecordFreshIndex(r.index, start)
		}
		cancel()
		close(r.done)
	}
}

// readIndex gets a read index from the leader, which may be this server.
func (b *IndexBatcher) readIndex(ctx context.Context, mayProbe bool) (uint64, error) {
	g := b.group()
	if g == nil {
		return 0, errors.New("the server is not part of a cluster yet")
	}
	if g.Tenure() == nil {
		return b.askLeader(ctx, g, mayProbe)
	}
	// Only an entry renews the leader's own lease (P5), and that saves the next lookups their rounds.
	if !mayProbe || g.LacksLease() {
		at, err := g.CommitReadIndex(ctx)
		return at.Index, err
	}
	at, err := g.ProbeReadIndex(ctx, termprobe.Report{})
	return at.Index, err
}

// askLeader gets a read index for a follower.
func (b *IndexBatcher) askLeader(ctx context.Context, g *raftgroup.Group, mayProbe bool) (uint64, error) {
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

	own := g.ReportTerm() // P1: the round has begun, so its reads have arrived
	req := &peerv1.ReadIndexRequest{MayProbe: mayProbe, Server: own.Server, Term: own.Term}
	resp, err := peerv1.NewPeerClient(conn).ReadIndex(ctx, req)
	if err != nil {
		return 0, err
	}
	if mayProbe {
		g.LearnCommit(ctx, raftgroup.ReadIndex{Index: resp.Index, Term: resp.Term})
	}
	return resp.Index, nil
}
