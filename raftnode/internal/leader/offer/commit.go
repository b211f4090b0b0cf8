package offer

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/group"
)

// commit is a set of offers that one goroutine commits together.
type commit struct {
	offers []*offer
	done   chan struct{} // closed when the offers have ended
}

// add takes an open offer. The caller must hold the book's mutex.
func (c *commit) add(o *offer, confirmed bool) {
	if c.done == nil {
		c.done = make(chan struct{})
	}
	o.committed, o.command.Offer.Confirmed = c.done, confirmed
	c.offers = append(c.offers, o)
}

// CommitPending commits those of the offers that are still open as pending placements. It returns
// when they have ended.
func (b *Book) CommitPending(orders []Order) {
	var c commit
	b.mu.Lock()
	for _, order := range orders {
		if o := b.findLocked(order); o != nil && o.committed == nil && !o.expected {
			c.add(o, false)
		}
	}
	b.mu.Unlock()
	if len(c.offers) > 0 {
		b.commit(&c, nil)
	}
}

// commit proposes the offers of c and then other commands, and ends the offers. It returns the
// outcomes in that order. No caller's context can interrupt it, because an offer's outcome must be known.
func (b *Book) commit(c *commit, others []fsm.Command) []group.Outcome {
	ctx := b.tenure.Context()
	outcomes := b.propose(ctx, len(c.offers)+len(others), func(i int) fsm.Command {
		if i < len(c.offers) {
			return c.offers[i].command
		}
		return others[i-len(c.offers)]
	})
	if ctx.Err() != nil {
		for i := range outcomes {
			if err := outcomes[i].Err; err != nil && asUnknown(err) == nil {
				outcomes[i].Err = group.ErrNotLeader
			}
		}
	}
	for i, o := range c.offers {
		// If the outcome is unknown, the tenure has ended, and the next leader decides.
		if out := &outcomes[i]; out.Result.Entry.Epoch != o.command.Offer.Epoch && asUnknown(out.Err) == nil {
			b.orders.Withdraw(o.order(), !o.command.Offer.Confirmed) // a confirmation has its own outcome
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, o := range c.offers {
		b.endLocked(o, &outcomes[i])
	}
	close(c.done)
	return outcomes
}

// endLocked passes the outcome of an offer to its call, and lets the commands proceed that waited.
func (b *Book) endLocked(o *offer, outcome *group.Outcome) {
	id := o.place.Identity
	delete(b.offers, id)
	if asUnknown(outcome.Err) != nil { // O1: it may have been applied
		b.places[id]++
		b.finishPlaceLocked(id, outcome.Err)
	}
	o.call.results = append(o.call.results, Result{o.index, *outcome})
	o.call.notify()
	for _, w := range o.waiters {
		if w.call.left {
			b.finishPlaceLocked(id, nil)
		} else {
			w.call.ready = append(w.call.ready, w.index)
			w.call.notify()
		}
	}
}

// propose proposes n commands and returns an outcome for each. If one is invalid, it rejects all.
func (b *Book) propose(ctx context.Context, n int, command func(int) fsm.Command) []group.Outcome {
	var outcomes []group.Outcome
	var err error
	encoded := make([][]byte, n)
	for i := 0; i < n && err == nil; i++ {
		encoded[i], err = fsm.Encode(command(i))
	}
	if err == nil {
		outcomes, err = b.tenure.ProposeAll(ctx, encoded)
	}
	if err != nil {
		outcomes = make([]group.Outcome, n)
		for i := range outcomes {
			outcomes[i].Err = err
		}
	}
	return outcomes
}
