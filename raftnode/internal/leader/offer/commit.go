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

// Close rejects the open offers. Call it when the tenure has ended.
func (b *Book) Close() {
	var orders []Order
	b.mu.Lock()
	for _, o := range b.offers {
		orders = append(orders, o.order())
	}
	b.mu.Unlock()
	b.CommitPending(orders)
}

// commit proposes the offers of c and then other commands, and ends the offers. It returns the
// outcomes in that order. No caller's context can interrupt it, because an offer's outcome must be known.
func (b *Book) commit(c *commit, others []fsm.Command) []group.Outcome {
	ctx := b.tenure.Context()
	outcomes, _ := b.propose(ctx, len(c.offers)+len(others), func(i int) fsm.Command {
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
	awaited := b.end(c, outcomes)
	close(c.done)
	for _, i := range awaited {
		o := c.offers[i]
		o.call.done(o.index, &outcomes[i])
	}
	return outcomes
}

// end removes the offers of c, and proposes the commands that waited for them. It returns the indexes
// of the offers whose calls still need their outcomes.
func (b *Book) end(c *commit, outcomes []group.Outcome) (awaited []int) {
	awaited = make([]int, 0, len(c.offers))
	var released []*call
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, o := range c.offers {
		id := o.place.Identity
		delete(b.offers, id)
		if err := outcomes[i].Err; asUnknown(err) != nil { // O1: it may have been applied
			b.places[id]++
			b.finishPlaceLocked(id, err)
		}
		if o.endWait() {
			awaited = append(awaited, i)
		}
		for _, w := range o.waiters {
			if !w.endWait() {
				b.finishPlaceLocked(id, nil)
				continue
			}
			if w.call.ready == nil {
				released = append(released, w.call)
			}
			w.call.ready = append(w.call.ready, w.index)
		}
	}
	for _, call := range released {
		ready := call.ready
		call.ready = nil
		go func() {
			outcomes, _ := b.proposeReady(call, ready)
			call.deliver(ready, outcomes)
		}()
	}
	return awaited
}

// propose proposes n commands and returns an outcome for each. If all are rejected together, each
// outcome repeats the error.
func (b *Book) propose(ctx context.Context, n int, command func(int) fsm.Command) (outcomes []group.Outcome, err error) {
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
	return outcomes, err
}
