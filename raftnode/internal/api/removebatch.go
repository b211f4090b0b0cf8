package api

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/pipeline"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// sharedRemovalWaitMax is how long the removals of a batch wait together. Each new view costs them a
// lookup, so those with a slow owner then wait like unary calls, which only their own identity wakes.
const sharedRemovalWaitMax = 250 * time.Millisecond

// removeBatch serves a pipeline's batch of Remove calls without an epoch.
type removeBatch struct {
	*pipeline.Batch
	serving.Leader
	server *Server
}

type batchedRemoval struct {
	removal
	call *pipeline.Call
}

func (b *removeBatch) run(ctx context.Context) {
	caller, err := b.CommandCaller(ctx)
	if err != nil {
		b.DetachAll() // each reports the error
		return
	}
	waiting := b.evict(ctx, caller)
	begin := time.Now()
	waiting = b.awaitTogether(ctx, waiting)
	for _, r := range waiting {
		r.wait -= time.Since(begin)
		b.Detach(r.call, func(ctx context.Context) (any, error) { return b.server.awaitRemoval(ctx, b.Leader, r.removal) })
	}
}

// evict proposes the commands, and returns the removals that have begun. It fails the other calls.
func (b *removeBatch) evict(ctx context.Context, caller string) (begun []batchedRemoval) {
	proposed, commands := make([]batchedRemoval, 0, len(b.Calls)), make([]fsm.Command, 0, len(b.Calls))
	for _, c := range b.Calls {
		r, command, err := newRemoval(c.Message.Remove)
		if err == nil && c.Canceled() {
			err = apimsg.OutcomeError(context.Canceled)
		}
		if err != nil {
			b.Fail(c, err)
			continue
		}
		command.Caller = caller
		proposed, commands = append(proposed, batchedRemoval{r, c}), append(commands, command)
	}
	if len(commands) == 0 {
		return nil
	}
	for i, outcome := range b.Driver.Offers.Propose(ctx, commands...) { // O4
		r := proposed[i]
		if outcome.Err != nil {
			b.Fail(r.call, apimsg.OutcomeError(outcome.Err))
		} else if err := r.applied(&outcome.Result); err != nil {
			b.Fail(r.call, err)
		} else {
			begun = append(begun, r)
		}
	}
	return begun
}

// awaitTogether responds to each removal as soon as it is done, and returns those that take longer.
func (b *removeBatch) awaitTogether(ctx context.Context, waiting []batchedRemoval) []batchedRemoval {
	wait := sharedRemovalWaitMax
	for _, r := range waiting {
		wait = min(wait, r.wait)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		v := b.Group.View()
		waiting = slices.DeleteFunc(waiting, func(r batchedRemoval) bool {
			e, _ := v.Lookup(r.id)
			if r.isDone(e) {
				b.Removed(r.call)
			}
			return r.isDone(e)
		})
		b.Flush(v)
		if len(waiting) == 0 || ctx.Err() != nil {
			return waiting
		}
		if _, err := b.Group.AwaitIndex(ctx, v.Index+1); err != nil {
			return waiting
		}
	}
}
