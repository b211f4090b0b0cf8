package api

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/admission"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/serving"
	"github.com/berth/berth/snapshot"
)

// budgetSpread is the fraction by which the time budgets in one batch may differ from that of its
// first call. A batch is proposed within the shortest of them.
const budgetSpread = 32

// writeBatch runs the first attempt of several writes of one method on one goroutine. It handles
// only the common outcome. Any other call is detached, so that it delays none of the rest.
type writeBatch struct {
	pipeline *pipeline
	method   *pipelineMethod
	calls    []*pipelineCall
	budget   time.Duration // the shortest
	caller   string        // of every command
	serving.Leader
}

// addToBatch adds c to the batch with its method and about its budget, or to a new one.
func addToBatch(batches []*writeBatch, p *pipeline, c *pipelineCall) []*writeBatch {
	budget := c.budget()
	for _, b := range batches {
		if first := b.calls[0].budget(); b.method == c.method && (budget-first).Abs() <= first/budgetSpread {
			b.calls, b.budget = append(b.calls, c), min(b.budget, budget)
			return batches
		}
	}
	return append(batches, &writeBatch{pipeline: p, method: c.method, calls: []*pipelineCall{c}, budget: budget})
}

func (b *writeBatch) run() {
	var err error
	if b.Leader, err = b.pipeline.server.RequireLeader(); err != nil {
		b.detachAll() // each is forwarded
		return
	}
	ctx, cancel := context.WithDeadline(b.pipeline.ctx, b.calls[0].arrived.Add(b.budget))
	defer cancel()
	if b.caller, err = b.CommandCaller(ctx); err != nil {
		b.detachAll() // each reports the error, or is retried
		return
	}
	switch b.method {
	case placeMethod:
		b.place(ctx)
	case acquireMethod:
		b.acquire(ctx)
	case releaseMethod:
		b.release(ctx)
	}
}

func (b *writeBatch) detachAll() {
	for _, c := range b.calls {
		b.pipeline.detach(c, nil)
	}
}

// fail ends a call's first attempt with err. The call is retried if a unary call would be.
func (b *writeBatch) fail(c *pipelineCall, err error) {
	b.pipeline.detach(c, func(context.Context) (any, error) { return nil, err })
}

// batchedWrite is a call of a batch with its operation.
type batchedWrite[Op any] struct {
	call *pipelineCall
	op   Op
}

// prepare returns the calls for which newOp succeeds, and fails the others.
func prepare[Op any](b *writeBatch, newOp func(*apiv1.Call) (Op, error)) []batchedWrite[Op] {
	writes := make([]batchedWrite[Op], 0, len(b.calls))
	for _, c := range b.calls {
		if op, err := newOp(c.message); err != nil {
			b.fail(c, err)
		} else {
			writes = append(writes, batchedWrite[Op]{c, op})
		}
	}
	return writes
}

// proposeAll proposes the commands of the writes and calls applied for each one that was applied.
// It fails the other calls. If refusal is not nil, it fails all of them with that error.
func proposeAll[Op any](
	ctx context.Context, b *writeBatch, writes []batchedWrite[Op], refusal error,
	encode func(*Op) ([]byte, error), applied func(*batchedWrite[Op], *fsm.Result),
) {
	proposed, commands := make([]*batchedWrite[Op], 0, len(writes)), make([][]byte, 0, len(writes))
	for i := range writes {
		w, err := &writes[i], refusal
		var encoded []byte
		if w.call.canceled.Load() {
			err = apimsg.OutcomeError(context.Canceled)
		} else if err == nil {
			encoded, err = encode(&w.op)
		}
		if err != nil {
			b.fail(w.call, err)
			continue
		}
		proposed, commands = append(proposed, w), append(commands, encoded)
	}
	outcomes, err := b.Group.ProposeAll(ctx, commands)
	for i, w := range proposed {
		switch {
		case err != nil:
			b.fail(w.call, apimsg.OutcomeError(err))
		case outcomes[i].Err != nil:
			b.fail(w.call, apimsg.OutcomeError(outcomes[i].Err))
		default:
			applied(w, &outcomes[i].Result)
		}
	}
}

func (b *writeBatch) encodeCommand(c *fsm.Command) ([]byte, error) {
	c.Caller = b.caller
	encoded, err := fsm.Encode(*c)
	if err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	return encoded, nil
}

// respond sends the results of calls that have succeeded as of v.
func (b *writeBatch) respond(m *apiv1.ResultBatch, v *snapshot.View, calls []*pipelineCall) {
	if len(calls) > 0 {
		m.Read = b.pipeline.server.ReadInfo(b.pipeline.ctx, v)
		b.pipeline.respond(m, nil, calls...)
	}
}

func (b *writeBatch) release(ctx context.Context) {
	if _, _, restored := fsm.FormerHolders(b.Group.View()); restored {
		b.detachAll() // each needs CheckRestoreSession
		return
	}
	writes := prepare(b, func(m *apiv1.Call) (fsm.Command, error) { return releaseCommand(m.ReleaseLock) })
	released, results := make([]*pipelineCall, 0, len(writes)), make([]*apiv1.CallResult, 0, len(writes))
	empty := &apiv1.ReleaseLockResponse{}
	proposeAll(ctx, b, writes, nil, b.encodeCommand, func(w *batchedWrite[fsm.Command], r *fsm.Result) {
		if !r.Verdict.OK() {
			b.pipeline.detach(w.call, func(ctx context.Context) (any, error) {
				return b.pipeline.server.locks.finishRelease(ctx, b.Leader, w.call.message.ReleaseLock, r)
			})
			return
		}
		released, results = append(released, w.call), append(results, w.call.result(empty, nil))
	})
	b.respond(&apiv1.ResultBatch{Results: results}, b.Group.View(), released)
}

func (b *writeBatch) acquire(ctx context.Context) {
	if _, _, restored := fsm.FormerHolders(b.Group.View()); restored {
		b.detachAll() // each waits for the locks of the previous cluster
		return
	}
	s := b.pipeline.server
	writes := prepare(b, func(m *apiv1.Call) (*acquireOp, error) { return newAcquireOp(m.AcquireLock) })
	leaveGate, err := s.admission.AdmitLocks(ctx, len(writes))
	granted, results := make([]*pipelineCall, 0, len(writes)), make([]*apiv1.CallResult, 0, len(writes))
	encode := func(a **acquireOp) ([]byte, error) { return b.encodeCommand(&(*a).command) }
	proposeAll(ctx, b, writes, err, encode, func(w *batchedWrite[*acquireOp], r *fsm.Result) {
		a := w.op
		a.Leader, a.token = b.Leader, r.Token
		if r.Verdict == placement.Done && !r.Remembered { // so no other attempt waits for the claim
			if held, _ := a.checkClaim(); held {
				granted, results = append(granted, w.call), append(results, w.call.result(a.response(b.Group.View(), true), nil))
				return
			}
		}
		b.pipeline.detach(w.call, func(ctx context.Context) (any, error) { return s.locks.finishAcquire(ctx, a, r, nil) })
	})
	if err == nil {
		leaveGate()
	}
	b.respond(&apiv1.ResultBatch{Results: results}, b.Group.View(), granted)
}

func (b *writeBatch) place(ctx context.Context) {
	s := b.pipeline.server
	admitted, unfinished := s.admission.Begin(ctx, b.Leader, len(b.calls))
	defer admitted.Done()
	// Each call is shed or admitted as if it had arrived by itself, after the ones before it.
	unfinished -= len(b.calls)
	writes := prepare(b, func(m *apiv1.Call) (placeOp, error) {
		p, err := s.newPlaceOp(m.Place)
		if p.Leader, p.command.Caller = b.Leader, b.caller; err == nil {
			err = admitted.ChooseOwners(unfinished+1, &p.command)
		}
		if err == nil {
			unfinished++
		}
		return p, err
	})
	admitted.Finished(len(b.calls) - len(writes))
	if len(writes) == 0 {
		return
	}
	err := admitted.Enter(ctx)
	quota := admission.QuotaOf(b.Leader)
	waiting := make([]*batchedWrite[placeOp], 0, len(writes))
	proposed, commands := make([]*batchedWrite[placeOp], 0, len(writes)), make([]fsm.Command, 0, len(writes))
	for i := range writes {
		w, err := &writes[i], err
		if w.call.canceled.Load() {
			err = apimsg.OutcomeError(context.Canceled)
		} else if err == nil {
			err = w.op.checkItem(quota)
		}
		if err != nil {
			b.fail(w.call, err)
			continue
		}
		proposed, commands = append(proposed, w), append(commands, w.op.command)
	}
	for i, o := range proposePlaces(ctx, b.Leader, commands) {
		w := proposed[i]
		if err := w.op.handleResult(o.Result, o.Err); err != nil {
			b.fail(w.call, err)
		} else {
			waiting = append(waiting, w)
		}
	}
	admitted.Finished(len(writes) - len(waiting))
	if len(waiting) > 0 {
		admitted.Committed(ctx)
		b.settle(ctx, admitted, waiting)
	}
}

// settle responds to each placement as soon as its owner has confirmed it.
func (b *writeBatch) settle(ctx context.Context, admitted *admission.Ticket, waiting []*batchedWrite[placeOp]) {
	left, all := len(waiting), make([]int, len(waiting))
	for i := range all {
		all[i] = i
	}
	// advance takes one step for some placements, and returns those that are still pending.
	advance := func(indexes []int) (pending []int) {
		v, before := b.Group.View(), left
		var settled []*pipelineCall
		var results settledResults
		pending = indexes[:0]
		for _, i := range indexes {
			w := waiting[i]
			if w == nil {
				continue
			}
			switch o := w.op.observe(v); {
			case o.step == stepWait && o.entry.Phase == placement.Pending:
				pending = append(pending, i)
				continue
			case o.step == stepRespond:
				if settled == nil {
					settled, results = make([]*pipelineCall, 0, len(indexes)), newSettledResults(len(indexes))
				}
				results.add(w.call.message.Id, o.entry, o.owner, w.op.created(o.entry))
				settled = append(settled, w.call)
			default:
				b.detachPlace(w)
			}
			waiting[i], left = nil, left-1
		}
		admitted.Finished(before - left)
		b.respond(&apiv1.ResultBatch{Settled: results.message}, v, settled)
		return pending
	}
	all = advance(all)
	if left == 0 {
		return
	}

	waiting = slices.DeleteFunc(waiting, func(w *batchedWrite[placeOp]) bool { return w == nil })
	ids := make([]placement.Identity, len(waiting))
	for i, w := range waiting {
		ids[i], all[i] = w.op.id, i
	}
	watches := b.Driver.Watches.WatchAll(ids)
	defer watches.Close()
	advance(all) // finds what changed before the watches began
	for left > 0 {
		select {
		case <-watches.C:
			pending := advance(watches.Changed())
			for _, i := range pending {
				watches.Rewatch(i)
			}
			advance(pending)
			continue
		case <-ctx.Done():
		case <-b.Driver.Tenure().Context().Done():
		}
		for _, w := range waiting {
			if w != nil {
				b.detachPlace(w)
			}
		}
		return
	}
}

func (b *writeBatch) detachPlace(w *batchedWrite[placeOp]) {
	b.pipeline.detach(w.call, func(ctx context.Context) (any, error) { return w.op.finish(ctx) })
}
