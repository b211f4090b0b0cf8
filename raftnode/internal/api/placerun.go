package api

import (
	"context"
	"errors"
	"slices"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/admission"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/snapshot"
)

// placeSink receives the outcomes of a [placeRun], by the index of the operation. The run calls one
// of settled, failed and detach for each, on its own goroutine.
type placeSink interface {
	// canceled reports whether the operation is no longer wanted.
	canceled(i int) bool
	settled(i int, o observation)
	failed(i int, err error)
	// detach hands over an operation that needs more than the common steps. The sink continues with
	// [placeOp.finish] on another goroutine.
	detach(i int)
	// flush follows the calls of settled that have the view v.
	flush(v *snapshot.View)
}

// placeRun is the path of every placement that a client requests. On one goroutine, it admits some
// operations, proposes their commands together, and reports each one as soon as it is settled. No
// operation waits for another.
//
// An operation is open until it is proposed, then has an outcome due, is then pending, and is finally
// reported to the sink. It can fail at each step. The steps pass lists of indexes into ops. To save
// allocations, each filters its list in place, so the caller must continue with the returned list.
type placeRun struct {
	serving.Leader
	server *Server
	ops    []placeOp // with the same Retry.again
	sink   placeSink
	// whole is set if the operations are one call, which is admitted or rejected as a whole. Otherwise
	// each is admitted as if it had arrived by itself, after those before it.
	whole bool

	ticket        *admission.Ticket
	proposed      []int // the operation of each command
	outcomes      chan []offer.Result
	outcomesDue   int              // commands without an outcome
	watches       *leader.WatchSet // nil until an operation is pending
	pending       []bool           // by operation: it waits for its owner to confirm
	pendingCount  int              // operations that are pending
	newlyReported int              // since the ticket was last told
	ended         bool             // the context or the tenure has ended
	span          trace.Span
}

// run returns once it has reported every operation. If r.whole is set, it may instead return an error
// that rejects all of them.
func (r *placeRun) run(ctx context.Context) error {
	if len(r.ops) == 0 {
		return nil
	}
	var unfinished int
	r.ticket, unfinished = r.server.admission.Begin(ctx, r.Leader, len(r.ops))
	defer r.ticket.Done()
	open, err := r.admit(ctx, unfinished)
	if err == nil {
		open, err = r.propose(ctx, open)
	}
	switch {
	case err == nil:
		r.settle(ctx)
	case r.whole:
		return err
	default:
		for _, i := range open {
			r.fail(i, err)
		}
	}
	return nil
}

func (r *placeRun) fail(i int, err error) {
	r.newlyReported++
	r.sink.failed(i, err)
}

// countReported tells admission control about the operations that no longer count as unfinished.
func (r *placeRun) countReported() {
	r.ticket.Finished(r.newlyReported)
	r.newlyReported = 0
}

// admit waits until the leader can take on the operations, and then chooses their owners. unfinished
// is the client's number of placements in flight, including these. admit returns the operations that
// it has not reported, and the error that rejects them.
func (r *placeRun) admit(ctx context.Context, unfinished int) (open []int, err error) {
	open = make([]int, 0, len(r.ops))
	for i := range r.ops {
		p := &r.ops[i]
		p.Leader = r.Leader
		if p.invalid != nil {
			r.fail(i, p.invalid)
		} else {
			open = append(open, i)
		}
	}
	r.countReported()
	if len(open) == 0 {
		return nil, nil
	}
	if err := r.ticket.Enter(ctx); err != nil {
		return open, err
	}
	if r.whole {
		commands := make([]*fsm.Command, len(open))
		for n, i := range open {
			commands[n] = &r.ops[i].command
		}
		return open, r.ticket.ChooseOwners(unfinished, commands...)
	}
	earlier := unfinished - len(r.ops) // the client's placements outside this run
	admitted := open[:0]
	for _, i := range open {
		inFlight := earlier + len(admitted) + 1 // rejected operations do not count
		if err := r.ticket.ChooseOwners(inFlight, &r.ops[i].command); err != nil {
			r.fail(i, err)
		} else {
			admitted = append(admitted, i)
		}
	}
	r.countReported()
	return admitted, nil
}

// propose proposes the commands of the open operations, and handles the first outcomes. Its results
// are like those of admit.
func (r *placeRun) propose(ctx context.Context, open []int) ([]int, error) {
	if len(open) == 0 {
		return nil, nil
	}
	caller, err := r.CommandCaller(ctx)
	if err != nil {
		return open, r.ops[0].failed(err)
	}
	quota := admission.QuotaOf(r.Leader)
	proposed, commands := open[:0], make([]fsm.Command, 0, len(open))
	for _, i := range open {
		p := &r.ops[i]
		err := quota.Check(p.id, p.command.Again)
		if r.sink.canceled(i) {
			err = p.failed(context.Canceled)
		} else if err == nil {
			err = p.checkProposal()
		}
		if err != nil {
			r.fail(i, err)
			continue
		}
		p.command.Caller = caller
		proposed, commands = append(proposed, i), append(commands, p.command)
	}
	r.countReported()
	if len(proposed) == 0 {
		return nil, nil
	}
	r.proposed, r.outcomesDue, r.outcomes = proposed, len(proposed), make(chan []offer.Result, len(proposed))
	r.Driver.Offers.Place(ctx, commands, func(outcomes []offer.Result) { r.outcomes <- outcomes })
	first := <-r.outcomes
	if len(first) == len(proposed) && !slices.ContainsFunc(first, mayBeApplied) {
		return proposed, r.ops[0].failed(first[0].Err)
	}
	r.handleOutcomes(ctx, first)
	return nil, nil
}

func mayBeApplied(o offer.Result) bool {
	if o.Err == nil {
		return true
	}
	_, unknown := errors.AsType[*raftgroup.UnknownError](o.Err)
	return unknown
}

// settle handles outcomes and confirmations until every operation is reported.
func (r *placeRun) settle(ctx context.Context) {
	ctxDone, tenureDone := ctx.Done(), r.Driver.Tenure().Context().Done()
	var changed <-chan struct{}
	for r.outcomesDue > 0 || r.pendingCount > 0 {
		if r.watches != nil {
			changed = r.watches.C
		}
		select {
		case outcomes := <-r.outcomes:
			r.handleOutcomes(ctx, outcomes)
			continue
		case <-changed:
			r.watch(r.observe(r.watches.Changed()))
			continue
		case <-ctxDone:
		case <-tenureDone:
		}
		// Each operation finds its own error, or has time left. The remaining outcomes follow soon.
		r.ended, ctxDone, tenureDone = true, nil, nil
		for i, pending := range r.pending {
			if pending {
				r.leave(i)
				r.sink.detach(i)
			}
		}
	}
	if r.watches != nil {
		r.watches.Close()
	}
	serving.EndSpan(r.span, nil)
}

func (r *placeRun) handleOutcomes(ctx context.Context, outcomes []offer.Result) {
	r.outcomesDue -= len(outcomes)
	if r.outcomesDue == 0 {
		r.ticket.Committed(ctx)
		_, r.span = r.server.StartSpan(ctx, "settle")
	}
	if r.pending == nil {
		r.pending = make([]bool, len(r.ops))
	}
	var unconfirmed, others []int
	for n := range outcomes {
		o, i := &outcomes[n], r.proposed[outcomes[n].Index]
		if err := r.ops[i].handleResult(o.Result, o.Err); err != nil {
			r.fail(i, err)
			continue
		}
		r.pending[i] = true
		r.pendingCount++
		if o.Result.Entry.Phase == placement.Pending {
			unconfirmed = append(unconfirmed, i)
		} else {
			others = append(others, i)
		}
	}
	stillPending := r.observe(others) // responds to those that an offer has settled
	r.watch(append(unconfirmed, stillPending...))
}

// watch watches some operations, and reports those that have changed before that.
func (r *placeRun) watch(indexes []int) {
	if len(indexes) == 0 {
		return
	}
	if r.watches == nil {
		r.watches = r.Driver.Watches.NewSet(len(r.ops))
	}
	r.watches.Watch(indexes, func(i int) placement.Identity { return r.ops[i].id })
	r.observe(indexes)
}

// observe takes one step for some operations, and returns those that are still pending.
func (r *placeRun) observe(indexes []int) (pending []int) {
	v := r.Group.View()
	pending = indexes[:0]
	for _, i := range indexes {
		if !r.pending[i] {
			continue
		}
		switch o := r.ops[i].observe(v); {
		case o.step == stepWait && o.entry.Phase == placement.Pending && !r.ended:
			pending = append(pending, i)
		case o.step == stepRespond:
			r.leave(i)
			r.sink.settled(i, o)
		default:
			r.leave(i)
			r.sink.detach(i)
		}
	}
	r.countReported()
	r.sink.flush(v)
	return pending
}

// leave records that a pending operation is about to be reported.
func (r *placeRun) leave(i int) {
	r.pending[i] = false
	r.pendingCount--
	r.newlyReported++
}
