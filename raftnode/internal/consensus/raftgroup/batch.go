package raftgroup

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
)

// batch is one log entry in flight.
type batch struct {
	tenure     *Tenure
	items      []*item
	checks     []*checkWaiter
	check      LeadershipCheck
	data       []byte
	dequeuedAt time.Time // zero if tracing is off
}

// seal encodes the batch with the current barrier and time, and records the start of its leadership check.
func (b *batcher) seal(next *batch) {
	commands := make([][]byte, len(next.items))
	for i, it := range next.items {
		commands[i] = it.command
	}
	v := b.view()
	barrier := next.tenure.Barrier(v)
	next.check = LeadershipCheck{T0: b.now(), Index: b.committed(), Tenure: next.tenure}
	next.data = fsm.AppendEntry(nil, fsm.Batch{Term: next.tenure.Term, Barrier: barrier, Time: next.tenure.Time(v)}, commands)
}

// proposeBatch proposes a batch and delivers the outcome to all of its callers.
func (b *batcher) proposeBatch(next *batch) {
	future := b.propose(next.data)
	err := future.Error()
	var out *fsm.Output
	if err == nil {
		out, err = outputOf(future.Response())
	}
	if b.tracer != nil {
		next.recordTraces(future, err)
	}
	switch {
	case err != nil:
		b.handleFailure(next, err)
	case out.WrongTerm:
		b.reject(next, ErrNotLeader)
		b.onTenureLost(next.tenure)
	default:
		b.onConfirmed(next.check)
		for i, it := range next.items {
			it.call.finish(it.position, Outcome{Result: out.Results[i]})
		}
		for _, w := range next.checks {
			w.ch <- checkResult{check: next.check}
		}
	}
	b.endInFlight()
	b.proposing.Done()
}

func outputOf(response any) (*fsm.Output, error) {
	switch r := response.(type) {
	case *fsm.Output:
		return r, nil
	case *timedOutput:
		return r.Output, nil
	case error:
		return nil, r
	}
	return nil, errors.New("the state machine returned no result")
}

// handleFailure delivers the outcome of a batch whose future failed. hashicorp/raft returns some
// errors only before it appends an entry, so those are rejections. All others leave the outcome
// unknown.
func (b *batcher) handleFailure(next *batch, err error) {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		b.reject(next, ErrNotLeader)
	case errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		b.reject(next, ErrNotLeader)
	default:
		unknown := &UnknownError{Term: next.tenure.Term, Err: err}
		for _, it := range next.items {
			it.call.finish(it.position, Outcome{Err: unknown})
		}
		for _, w := range next.checks {
			w.ch <- checkResult{err: ErrNotLeader} // a failed leadership check has no effect, so its outcome is known
		}
	}
	b.onTenureLost(next.tenure)
}

func (b *batcher) reject(next *batch, cause error) {
	for _, it := range next.items {
		it.call.finish(it.position, Outcome{Err: cause})
	}
	for _, w := range next.checks {
		w.ch <- checkResult{err: cause}
	}
}
