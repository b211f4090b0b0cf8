package offer

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// Result is the outcome of the command at an index of a call.
type Result struct {
	Index int
	raftgroup.Outcome
}

// call is one call of [Tracker.Place].
type call struct {
	ctx      context.Context
	commands []fsm.Command
	deliver  func([]Result)

	// The tracker's mutex guards these.
	waiting []bool // by command: it has an offer or waits for one, and has no outcome
	left    int    // how many are waiting
	stop    func() // cancels the call's timer and its watch of ctx; may be nil
}

// item is one command of a call.
type item struct {
	call  *call
	index int
}

// wait records that the command depends on an offer. The caller must hold the tracker's mutex.
func (it item) wait() {
	c := it.call
	if c.waiting == nil {
		c.waiting = make([]bool, len(c.commands))
	}
	c.waiting[it.index] = true
	c.left++
}

// endWait reports whether the command was still waiting. If so, the caller must see to its outcome.
// The caller must hold the tracker's mutex.
func (it item) endWait() bool {
	c := it.call
	if !c.waiting[it.index] {
		return false
	}
	c.waiting[it.index] = false
	c.left--
	if c.left == 0 && c.stop != nil {
		c.stop()
	}
	return true
}

// Place proposes commands, whose bodies must be valid [fsm.Place] values, and passes the outcome of
// each to deliver, in any number of nonempty parts. It may do that on any goroutine, and after it has
// returned. deliver owns the slice and must not block. The commands must not change.
//
// The outcomes are those of [raftgroup.Group.ProposeAll], except that a new placement may already be
// settled, and may take [Timeout] longer. If ctx ends, the open offers are committed as pending, and
// their outcomes are unknown.
func (tr *Tracker) Place(ctx context.Context, commands []fsm.Command, deliver func([]Result)) {
	c := &call{ctx: ctx, commands: commands, deliver: deliver}
	// The spans of a traced call follow its own proposal, and an offer has none.
	orders, ready := tr.register(c, ctx.Err() == nil && !trace.SpanFromContext(ctx).IsRecording())
	if len(orders) > 0 {
		if unsent := tr.orders.Send(orders); len(unsent) > 0 {
			go tr.CommitPending(unsent)
		}
	}
	if len(ready) < len(commands) {
		tr.limitWait(c, orders)
	}
	if len(ready) > 0 {
		tr.proposeReady(c, ready)
	}
}

// limitWait starts the timer of c's offers, and watches its context.
func (tr *Tracker) limitWait(c *call, orders []Order) {
	timeout := Timeout
	if deadline, ok := c.ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // the rest is for learning that they are pending
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if c.left == 0 {
		return
	}
	late := time.AfterFunc(timeout, func() { tr.commitOpen(orders, true) })
	unwatch := context.AfterFunc(c.ctx, func() {
		tr.interrupt(c)
		tr.CommitPending(orders)
	})
	c.stop = func() {
		late.Stop()
		unwatch()
	}
}

// interrupt gives an unknown outcome to each command of c that is waiting. One that waits for another
// call's offer was never proposed, but that offer may be an earlier attempt of the same request.
func (tr *Tracker) interrupt(c *call) {
	unknown := raftgroup.Outcome{Err: &raftgroup.UnknownError{Err: context.Cause(c.ctx)}}
	var results []Result
	tr.mu.Lock()
	for i := range c.waiting {
		if (item{c, i}).endWait() {
			results = append(results, Result{i, unknown})
		}
	}
	tr.mu.Unlock()
	if len(results) > 0 {
		c.deliver(results)
	}
}

// proposeReady proposes the commands of c at the given indexes, which are counted and have no offers.
func (tr *Tracker) proposeReady(c *call, ready []int) {
	outcomes := tr.propose(c.ctx, len(ready), func(n int) fsm.Command { return c.commands[ready[n]] })
	results := make([]Result, len(ready))
	tr.mu.Lock()
	for n, i := range ready {
		results[n] = Result{i, outcomes[n]}
		tr.finishCommandLocked(c.commands[i].Body.(*fsm.Place).Identity, outcomes[n].Err)
	}
	tr.mu.Unlock()
	c.deliver(results)
}
