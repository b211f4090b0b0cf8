package api

import (
	"context"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/pipeline"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// lockBatch serves a pipeline's batch of AcquireLock or ReleaseLock calls. It handles only the common
// outcome. Any other call is detached, so that it delays none of the rest.
type lockBatch struct {
	*pipeline.Batch
	serving.Leader
	locks  *lockService
	caller string // of every command

	calls    []*pipeline.Call // those that have a command
	commands [][]byte
}

func (b *lockBatch) run(ctx context.Context) {
	var err error
	b.caller, err = b.CommandCaller(ctx)
	if _, _, restored := fsm.FormerHolders(b.Group.View()); restored || err != nil {
		b.DetachAll() // each considers the locks of the previous cluster, or reports the error
		return
	}
	b.calls, b.commands = make([]*pipeline.Call, 0, len(b.Calls)), make([][]byte, 0, len(b.Calls))
	if b.Method == apiv1.Locks_AcquireLock_FullMethodName {
		b.acquire(ctx)
	} else {
		b.release(ctx)
	}
	b.Flush(b.Group.View())
}

// add encodes a call's command. It fails the call and returns false if that is not possible, or if
// err is not nil.
func (b *lockBatch) add(c *pipeline.Call, command fsm.Command, err error) bool {
	var encoded []byte
	command.Caller = b.caller
	if err == nil {
		if encoded, err = fsm.Encode(command); err != nil {
			err = apimsg.Invalid("%v", err)
		}
	}
	if err == nil && c.Canceled() {
		err = apimsg.OutcomeError(context.Canceled)
	}
	if err != nil {
		b.Fail(c, err)
		return false
	}
	b.calls, b.commands = append(b.calls, c), append(b.commands, encoded)
	return true
}

// propose proposes the commands, and calls applied for each one that was applied, with its index. It
// fails the other calls.
func (b *lockBatch) propose(ctx context.Context, applied func(i int, c *pipeline.Call, r *fsm.Result)) {
	outcomes, err := b.Group.ProposeAll(ctx, b.commands)
	for i, c := range b.calls {
		switch {
		case err != nil:
			b.Fail(c, apimsg.OutcomeError(err))
		case outcomes[i].Err != nil:
			b.Fail(c, apimsg.OutcomeError(outcomes[i].Err))
		default:
			applied(i, c, &outcomes[i].Result)
		}
	}
}

func (b *lockBatch) release(ctx context.Context) {
	for _, c := range b.Calls {
		command, err := releaseCommand(c.Message.ReleaseLock)
		b.add(c, command, err)
	}
	b.propose(ctx, func(_ int, c *pipeline.Call, r *fsm.Result) {
		if r.Verdict.OK() {
			b.Released(c)
			return
		}
		b.Detach(c, func(ctx context.Context) (any, error) {
			return b.locks.finishRelease(ctx, b.Leader, c.Message.ReleaseLock, r)
		})
	})
}

func (b *lockBatch) acquire(ctx context.Context) {
	leaveGate, rejection := b.locks.admission.AdmitLocks(ctx, len(b.Calls))
	if rejection == nil {
		defer leaveGate()
	}
	ops := make([]*acquireOp, 0, len(b.Calls))
	for _, c := range b.Calls {
		if a, err := newAcquireOp(c.Message.AcquireLock); err != nil {
			b.Fail(c, err)
		} else if b.add(c, a.command, rejection) {
			ops = append(ops, a)
		}
	}
	b.propose(ctx, func(i int, c *pipeline.Call, r *fsm.Result) {
		a := ops[i]
		a.Leader, a.token = b.Leader, r.Token
		if r.Verdict == placement.Done && !r.Remembered { // so no other attempt waits for the claim
			if held, _ := a.checkClaim(); held {
				session, _ := b.Group.View().Session(a.body.Session)
				b.Granted(c, a.token, session.TTL)
				return
			}
		}
		b.Detach(c, func(ctx context.Context) (any, error) { return b.locks.finishAcquire(ctx, a, r, nil) })
	})
}
