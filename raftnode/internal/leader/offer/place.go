package offer

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/group"
)

// call is one call of [Book.Place].
type call struct {
	ctx      context.Context
	commands []*fsm.Command
	done     func(int, *group.Outcome)

	// The book's mutex guards these.
	waiting []bool // by command: it has an offer or waits for one, and done has not been called
	left    int    // how many are waiting
	stop    func() // cancels the call's timer and its watch of ctx; may be nil
	ready   []int  // commands that have stopped waiting in the current commit
}

// item is one command of a call.
type item struct {
	call  *call
	index int
}

// wait records that the command depends on an offer. The caller must hold the book's mutex.
func (it item) wait() {
	c := it.call
	if c.waiting == nil {
		c.waiting = make([]bool, len(c.commands))
	}
	c.waiting[it.index] = true
	c.left++
}

// endWait reports whether the command was still waiting. If so, the caller must see to its outcome.
// The caller must hold the book's mutex.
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

// Place proposes commands, whose bodies must be valid [fsm.Place] values. It either returns an error
// that rejects all of them, or calls done once with the outcome of each. It may do that on any
// goroutine, and after it has returned. A command must not change until then, and done must not block.
//
// The outcomes are those of [group.Group.ProposeAll], except that a new placement may already be
// settled, and may take [Timeout] longer. If ctx ends, the open offers are committed as pending, and
// their outcomes are unknown.
func (b *Book) Place(ctx context.Context, commands []*fsm.Command, done func(i int, o *group.Outcome)) error {
	c := &call{ctx: ctx, commands: commands, done: done}
	// The spans of a traced call follow its own proposal, and an offer has none.
	orders, ready := b.register(c, ctx.Err() == nil && !trace.SpanFromContext(ctx).IsRecording())
	if len(orders) > 0 {
		if unsent := b.orders.Send(orders); len(unsent) > 0 {
			go b.CommitPending(unsent)
		}
	}
	if len(ready) < len(commands) {
		b.limitWait(c, orders)
	}
	if len(ready) == 0 {
		return nil
	}
	outcomes, err := b.proposeReady(c, ready)
	if err != nil && len(ready) == len(commands) {
		return err
	}
	c.deliver(ready, outcomes)
	return nil
}

// limitWait starts the timer of c's offers, and watches its context.
func (b *Book) limitWait(c *call, orders []Order) {
	timeout := Timeout
	if deadline, ok := c.ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // the rest is for learning that they are pending
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.left == 0 {
		return
	}
	late := time.AfterFunc(timeout, func() { b.CommitPending(orders) })
	unwatch := context.AfterFunc(c.ctx, func() {
		b.interrupt(c)
		b.CommitPending(orders)
	})
	c.stop = func() {
		late.Stop()
		unwatch()
	}
}

// interrupt gives an unknown outcome to each command of c that is waiting. One that waits for another
// call's offer was never proposed, but that offer may be an earlier attempt of the same request.
func (b *Book) interrupt(c *call) {
	var interrupted []int
	b.mu.Lock()
	for i := range c.waiting {
		if (item{c, i}).endWait() {
			interrupted = append(interrupted, i)
		}
	}
	b.mu.Unlock()
	unknown := &group.Outcome{Err: &group.UnknownError{Err: context.Cause(c.ctx)}}
	for _, i := range interrupted {
		c.done(i, unknown)
	}
}

// proposeReady proposes the commands of c at the given indexes, which are counted and have no offers.
func (b *Book) proposeReady(c *call, ready []int) ([]group.Outcome, error) {
	outcomes, err := b.propose(c.ctx, len(ready), func(n int) fsm.Command { return *c.commands[ready[n]] })
	b.mu.Lock()
	defer b.mu.Unlock()
	for n, i := range ready {
		b.finishPlaceLocked(c.commands[i].Body.(*fsm.Place).Identity, outcomes[n].Err)
	}
	return outcomes, err
}

func (c *call) deliver(indexes []int, outcomes []group.Outcome) {
	for n, i := range indexes {
		c.done(i, &outcomes[n])
	}
}
