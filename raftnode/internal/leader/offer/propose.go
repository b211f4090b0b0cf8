package offer

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// Subject returns the identity that a command places, removes, blocks or moves. Such a command must
// pass through the tracker.
//
// The other commands need no place in it. A Fail by the leader names the epoch of a committed
// placement. A command about a member or a kind either leaves pending placements alone, or makes the
// owner ineligible for good, so that its offers are not accepted (O3).
func Subject(body fsm.Body) (id placement.Identity, ok bool) {
	switch c := body.(type) {
	case *fsm.Place:
		return c.Identity, true
	case *fsm.Evict:
		return c.Identity, true
	case *fsm.Move:
		return c.Identity, true
	case *fsm.Block:
		return c.Identity, c.Member == ""
	}
	return placement.Identity{}, false
}

// Propose proposes any commands in order, makes no offers for them, and returns their outcomes.
//
// If the [Subject] of a command has an offer, that is committed first, so the command finds a
// placement. The subject gets no new offer until the command has its outcome (O1, O4).
func (tr *Tracker) Propose(ctx context.Context, commands ...fsm.Command) []raftgroup.Outcome {
	awaitCommits(ctx, tr.excludeOffers(commands))
	outcomes := tr.propose(ctx, len(commands), func(i int) fsm.Command { return commands[i] })
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for i := range commands {
		if id, ok := Subject(commands[i].Body); ok {
			tr.finishCommandLocked(id, outcomes[i].Err)
		}
	}
	return outcomes
}

// excludeOffers counts the commands, and starts to commit the open offers of their subjects as pending.
// It returns the commits that the commands must wait for.
func (tr *Tracker) excludeOffers(commands []fsm.Command) (awaited []chan struct{}) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.resolveLocked()
	var c commit
	for i := range commands {
		id, ok := Subject(commands[i].Body)
		if !ok {
			continue
		}
		tr.commands[id]++
		if o := tr.offers[id]; o != nil {
			if o.committed == nil {
				c.add(o, false)
			}
			awaited = append(awaited, o.committed)
		}
	}
	if len(c.offers) > 0 {
		go tr.commit(&c, nil) // it cannot be interrupted, but the caller's wait can
	}
	return awaited
}

// awaitCommits returns when the commits have finished, or when ctx ends. In that case a proposal with
// ctx is rejected.
func awaitCommits(ctx context.Context, commits []chan struct{}) {
	for _, committed := range commits {
		select {
		case <-committed:
		case <-ctx.Done():
		}
	}
}
