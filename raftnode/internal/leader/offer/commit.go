package offer

import (
	"context"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// commit is a set of offers that one goroutine commits together.
type commit struct {
	offers []*offer
	done   chan struct{} // closed when the offers have ended
}

// add takes an open offer. The caller must hold the tracker's mutex.
func (c *commit) add(o *offer, confirmed bool) {
	if c.done == nil {
		c.done = make(chan struct{})
	}
	o.committed, o.terms.Confirmed = c.done, confirmed
	c.offers = append(c.offers, o)
}

// CommitPending commits those of the offers that are still open as pending placements. It returns
// when they have ended.
func (tr *Tracker) CommitPending(orders []Order) { tr.commitOpen(orders, false) }

// commitOpen implements CommitPending. If spareExpected is set, the offers that [Tracker.Expect] has
// marked get more time.
func (tr *Tracker) commitOpen(orders []Order, spareExpected bool) {
	var c commit
	var spared []Order
	tr.mu.Lock()
	for _, order := range orders {
		switch o := tr.findLocked(order); {
		case o == nil || o.committed != nil:
		case o.expected && spareExpected:
			spared = append(spared, order)
		default:
			c.add(o, false)
		}
	}
	tr.mu.Unlock()
	if len(spared) > 0 {
		time.AfterFunc(expectedTimeout, func() { tr.CommitPending(spared) })
	}
	if len(c.offers) > 0 {
		tr.commit(&c, nil)
	}
}

// Close rejects the open offers. Call it when the tenure has ended.
func (tr *Tracker) Close() {
	var orders []Order
	tr.mu.Lock()
	for _, o := range tr.offers {
		orders = append(orders, o.order())
	}
	tr.mu.Unlock()
	tr.CommitPending(orders)
}

// commit proposes the offers of c and then other commands, and ends the offers. It returns the
// outcomes in that order. No caller's context can interrupt it, because an offer's outcome must be known.
func (tr *Tracker) commit(c *commit, others []fsm.Command) []raftgroup.Outcome {
	ctx := tr.tenure.Context()
	outcomes := tr.propose(ctx, len(c.offers)+len(others), func(i int) fsm.Command {
		if i < len(c.offers) {
			return c.offers[i].command()
		}
		return others[i-len(c.offers)]
	})
	if ctx.Err() != nil {
		for i := range outcomes {
			if err := outcomes[i].Err; err != nil && asUnknown(err) == nil {
				outcomes[i].Err = raftgroup.ErrNotLeader
			}
		}
	}
	for i, o := range c.offers {
		// If the outcome is unknown, the tenure has ended, and the next leader decides.
		if out := &outcomes[i]; out.Result.Entry.Epoch != o.terms.Epoch && asUnknown(out.Err) == nil {
			tr.orders.Withdraw(o.order(), !o.terms.Confirmed) // a confirmation has its own outcome
		}
	}
	parts := tr.end(c, outcomes)
	close(c.done)
	for _, p := range parts {
		if len(p.results) > 0 {
			p.call.deliver(p.results)
		}
		if len(p.ready) > 0 {
			go tr.proposeReady(p.call, p.ready)
		}
	}
	return outcomes
}

// part is what a commit has done for one call.
type part struct {
	call    *call
	results []Result // of its offers
	ready   []int    // its commands that no longer wait for an offer
}

// end removes the offers of c, and returns what follows for the calls that still wait.
func (tr *Tracker) end(c *commit, outcomes []raftgroup.Outcome) (parts []*part) {
	byCall := map[*call]*part{}
	partOf := func(call *call) *part {
		p := byCall[call]
		if p == nil {
			p = &part{call: call}
			byCall[call], parts = p, append(parts, p)
		}
		return p
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for i, o := range c.offers {
		delete(tr.offers, o.id)
		if err := outcomes[i].Err; asUnknown(err) != nil { // O1: it may have been applied
			tr.commands[o.id]++
			tr.finishCommandLocked(o.id, err)
		}
		if o.endWait() {
			p := partOf(o.call)
			if p.results == nil {
				p.results = make([]Result, 0, min(o.call.left+1, len(c.offers)-i))
			}
			p.results = append(p.results, Result{o.index, outcomes[i]})
		}
		for _, w := range o.waiters {
			if w.endWait() {
				p := partOf(w.call)
				p.ready = append(p.ready, w.index)
			} else {
				tr.finishCommandLocked(o.id, nil)
			}
		}
	}
	return parts
}

// propose proposes n commands and returns an outcome for each. If all are rejected together, each
// outcome has that error.
func (tr *Tracker) propose(ctx context.Context, n int, command func(int) fsm.Command) (outcomes []raftgroup.Outcome) {
	var err error
	encoded := make([][]byte, n)
	for i := 0; i < n && err == nil; i++ {
		c := command(i)
		tr.markDisplaced(&c)
		encoded[i], err = fsm.Encode(c)
	}
	if err == nil {
		outcomes, err = tr.tenure.ProposeAll(ctx, encoded)
	}
	if err != nil {
		outcomes = make([]raftgroup.Outcome, n)
		for i := range outcomes {
			outcomes[i].Err = err
		}
	}
	return outcomes
}
