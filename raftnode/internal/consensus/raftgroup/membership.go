package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Server is one server in the Raft configuration.
type Server struct {
	Name  string
	Voter bool
}

// Servers returns the servers of the latest configuration that this server knows.
func (g *Group) Servers() []Server {
	var out []Server
	f := g.raft.GetConfiguration() // from memory: the future is already complete
	for _, s := range f.Configuration().Servers {
		out = append(out, Server{Name: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return out
}

// voters returns the names of the voters in the latest configuration.
func (g *Group) voters() (names []string) {
	for _, s := range g.Servers() {
		if s.Voter {
			names = append(names, s.Name)
		}
	}
	return names
}

// AddServer adds a nonvoter. Call [Group.Promote] once it has caught up, because a voter with an
// empty log could stall the group.
func (g *Group) AddServer(ctx context.Context, name string) error {
	return g.changeConfiguration(ctx, func(d time.Duration) raft.IndexFuture {
		return g.raft.AddNonvoter(raft.ServerID(name), raft.ServerAddress(name), 0, d)
	})
}

// Promote makes a server a voter.
func (g *Group) Promote(ctx context.Context, name string) error {
	return g.changeConfiguration(ctx, func(d time.Duration) raft.IndexFuture {
		return g.raft.AddVoter(raft.ServerID(name), raft.ServerAddress(name), 0, d)
	})
}

// RemoveServer removes a server from the group. The leader cannot remove itself and must transfer
// leadership first.
func (g *Group) RemoveServer(ctx context.Context, name string) error {
	if name == g.config.Server {
		return errors.New("the leader cannot remove itself")
	}
	return g.changeConfiguration(ctx, func(d time.Duration) raft.IndexFuture {
		return g.raft.RemoveServer(raft.ServerID(name), 0, d)
	})
}

// changeConfiguration makes one configuration change in the current tenure.
func (g *Group) changeConfiguration(ctx context.Context, f func(time.Duration) raft.IndexFuture) error {
	t := g.Tenure()
	if t == nil || !g.batcher.beginInFlight() {
		return ErrNotLeader
	}
	defer g.batcher.endInFlight()
	if ctx.Err() != nil {
		// the caller gave up, or decided this in an earlier tenure, whose context is canceled
		return context.Cause(ctx)
	}
	d := g.config.Timing.Transport
	if at, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(at))
	}
	return t.classifyError(f(max(d, time.Millisecond)).Error())
}

// classifyError converts Raft's error from a configuration change or a transfer to ErrNotLeader if
// the operation never started, and otherwise to an *UnknownError.
func (t *Tenure) classifyError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case err != nil:
		return &UnknownError{Term: t.Term, Err: err}
	}
	return nil
}

// transferGuard serializes leadership transfers and records those that stalled. A transfer that ends
// before it sends TimeoutNow can leave a request in the queue of the target's replication. A second
// one blocks on that queue, and hashicorp/raft then rejects all writes forever, even after a new
// election (hashicorp/raft#696).
type transferGuard struct {
	sem     chan struct{}     // size one; a transfer holds it until the batcher resumes
	stalled map[string]uint64 // by target, the term of the last stalled transfer; guarded by sem
}

// Transfer transfers leadership to a voter. progress returns that server's log index, and the
// transfer starts only once it has every entry. Commands and other transfers wait until it
// finishes. Transfer returns [ErrNotLeader] if this server is not the leader, and an
// [*UnknownError] if the target may still become the leader.
func (g *Group) Transfer(ctx context.Context, server string, progress func(context.Context) (uint64, error)) error {
	select {
	case g.transfers.sem <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t, err := g.prepareTransfer(ctx, server, progress)
	if err != nil {
		<-g.transfers.sem
		return err
	}
	return g.transfer(ctx, t, server)
}

// prepareTransfer pauses the batcher and waits until server has every entry. If it fails, the
// batcher is not left paused.
func (g *Group) prepareTransfer(ctx context.Context, server string, progress func(context.Context) (uint64, error)) (*Tenure, error) {
	t := g.Tenure()
	if t == nil {
		return nil, ErrNotLeader
	}
	if g.transfers.stalled[server] == t.Term {
		return nil, fmt.Errorf("a transfer to %s stalled in this term: transfer to another server first", server)
	}
	check, err := g.CheckLeadership(ctx, 0) // commit an entry that the target must receive
	if err != nil {
		return nil, err
	}
	err = g.batcher.pauseAndDrain(ctx)
	if err == nil {
		if err = g.awaitCatchUp(ctx, max(check.Index, g.View().Index), progress); err != nil {
			err = fmt.Errorf("%s is not ready to lead: %w", server, err)
		}
	}
	if err != nil {
		g.batcher.resume()
		return nil, err
	}
	return t, nil
}

func (g *Group) awaitCatchUp(ctx context.Context, index uint64, progress func(context.Context) (uint64, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, g.config.Timing.Election, errors.New("it has not caught up with the log"))
	defer cancel()
	for {
		at, err := progress(ctx)
		if err != nil {
			return err
		}
		if at >= index {
			return nil
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitWritable waits until Raft accepts entries again after a failed transfer. hashicorp/raft
// reports the failure before that, and a rejected batch would end the tenure.
func (g *Group) awaitWritable(ctx context.Context) {
	for g.batcher.beginInFlight() {
		err := g.raft.Barrier(g.config.Timing.Election).Error()
		g.batcher.endInFlight()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return
		}
	}
}

// transfer runs Raft's leadership transfer. That should take at most an election timeout and one
// message, so if it is stuck, transfer has the group reopened. The batcher resumes when the
// transfer finishes, even if the caller no longer waits.
func (g *Group) transfer(ctx context.Context, t *Tenure, server string) error {
	if !g.batcher.beginInFlight() {
		<-g.transfers.sem
		return ErrClosed
	}
	done := make(chan error, 1)
	stuck := 2 * (g.config.Timing.Election + g.config.Timing.Transport)
	errStuck := fmt.Errorf("a leadership transfer has been stuck for %v", stuck)
	calls := g.trans.TimeoutNowCalls()
	future := g.raft.LeadershipTransferToServer(raft.ServerID(server), raft.ServerAddress(server))
	g.tasks.Go(func() {
		timer := time.AfterFunc(stuck, func() { g.config.Reopen(errStuck) })
		err := future.Error()
		g.batcher.endInFlight()
		if err != nil {
			g.awaitWritable(t.ctx)
		}
		if g.trans.TimeoutNowCalls() == calls {
			g.transfers.stalled[server] = t.Term
		}
		timer.Stop()
		g.batcher.resume()
		<-g.transfers.sem
		done <- err
	})
	select {
	case err := <-done:
		if g.raft.CurrentTerm() > t.Term { // Raft's timeout can expire while this server writes its vote
			return nil
		}
		return t.classifyError(err)
	case <-t.ctx.Done(): // leadership has moved, though perhaps not to the target
		return nil
	case <-ctx.Done():
		return t.classifyError(context.Cause(ctx))
	case <-time.After(stuck):
		return t.classifyError(errStuck)
	}
}
