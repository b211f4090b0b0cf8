package offer

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/group"
)

// Result is the outcome of the command at an index of a call.
type Result struct {
	Index int
	group.Outcome
}

// call is one call of [Book.Place]. The book's mutex guards all fields but wake.
type call struct {
	wake    chan struct{} // signals that results or ready has grown
	results []Result      // of offers; not yet delivered
	ready   []int         // commands that are counted, and may be proposed
	left    bool          // the call has returned
}

// item is one command of a call.
type item struct {
	call  *call
	index int
}

func (c *call) notify() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Place proposes commands, whose bodies must be valid [fsm.Place] values, and passes each one's
// outcome to deliver before it returns. deliver runs on the caller's goroutine, possibly several times,
// and owns the slice.
//
// The outcomes are those of [group.Group.ProposeAll], except that a new placement may already be
// settled, and may take [Timeout] longer. If ctx ends, the open offers are committed as pending,
// and their outcomes are unknown.
func (b *Book) Place(ctx context.Context, commands []fsm.Command, deliver func([]Result)) {
	c := &call{wake: make(chan struct{}, 1)}
	// The spans of a traced call follow its own proposal, and an offer has none.
	orders := b.register(c, commands, ctx.Err() == nil && !trace.SpanFromContext(ctx).IsRecording())
	var late *time.Timer
	var tenureEnded <-chan struct{}
	if len(orders) > 0 {
		if unsent := b.orders.Send(orders); len(unsent) > 0 {
			go b.CommitPending(unsent)
		}
		late, tenureEnded = time.AfterFunc(timeout(ctx), func() { b.CommitPending(orders) }), b.tenure.Context().Done()
	}
	delivered, missing := make([]bool, len(commands)), len(commands)
	pass := func(results []Result) {
		for i := range results {
			delivered[results[i].Index] = true
		}
		if missing -= len(results); len(results) > 0 {
			deliver(results)
		}
	}
	for {
		left := ctx.Err() != nil
		results, ready := b.take(c, left)
		pass(results)
		pass(b.proposeReady(ctx, commands, ready))
		if missing == 0 || left {
			break
		}
		select {
		case <-c.wake:
		case <-ctx.Done():
		case <-tenureEnded:
			tenureEnded = nil
			late.Reset(0) // the commit is rejected
		}
	}
	if missing > 0 {
		if late != nil {
			late.Reset(0)
		}
		deliver(interrupted(ctx, delivered))
	} else if late != nil {
		late.Stop()
	}
}

// timeout returns how long the offers of a call stay open. A call with little time left needs the
// other half to learn that its placement is pending.
func timeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(Timeout, time.Until(deadline)/2)
	}
	return Timeout
}

// take returns what has become available to c. If left is set, it is the last time.
func (b *Book) take(c *call, left bool) (results []Result, ready []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	results, ready = c.results, c.ready
	c.results, c.ready, c.left = nil, nil, left
	return results, ready
}

// proposeReady proposes the commands at the given indexes without offers.
func (b *Book) proposeReady(ctx context.Context, commands []fsm.Command, ready []int) []Result {
	if len(ready) == 0 {
		return nil
	}
	outcomes := b.propose(ctx, len(ready), func(n int) fsm.Command { return commands[ready[n]] })
	results := make([]Result, len(ready))
	b.mu.Lock()
	defer b.mu.Unlock()
	for n, i := range ready {
		results[n] = Result{i, outcomes[n]}
		b.finishPlaceLocked(commands[i].Body.(*fsm.Place).Identity, outcomes[n].Err)
	}
	return results
}

// interrupted returns an unknown outcome for each command that has none. Those that waited for an
// offer were never proposed, but that offer may be an earlier attempt of the same request.
func interrupted(ctx context.Context, delivered []bool) (results []Result) {
	unknown := group.Outcome{Err: &group.UnknownError{Err: context.Cause(ctx)}}
	for i, ok := range delivered {
		if !ok {
			results = append(results, Result{i, unknown})
		}
	}
	return results
}
