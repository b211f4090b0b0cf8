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

// sharedRemovalWaitMax is how long the removals of a batch wait together for their owners to stop. While they
// do, every change of the state costs one lookup for each of them. So after this time, each remaining removal
// waits by itself like a unary call, which wakes only when its own identity changes.
const sharedRemovalWaitMax = 250 * time.Millisecond

// removeBatch serves a batch of Remove calls from a pipeline. The calls name no epoch.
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
		b.DetachAll() // each call then runs by itself, and reports the error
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

// evict proposes the commands of all valid calls together, and returns the removals that have begun. It
// responds to the other calls with their errors.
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
	// Rule O4 in docs/internals/leases.md: an identity's open offer must be committed before its removal.
	for i, outcome := range b.Driver.Offers.Propose(ctx, commands...) {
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

// awaitTogether responds to each removal as soon as it is done. It waits for at most sharedRemovalWaitMax,
// and returns the removals that are not done by then.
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
