package pipeline

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/snapshot"
)

// budgetSpread is the fraction by which the time budgets in one batch may differ from that of its
// first call. A batch is proposed within the shortest of them.
const budgetSpread = 32

// Batch is the first attempts of several calls of one method, which one goroutine serves. That
// goroutine must end each call with exactly one of the methods that take a call, and must call Flush
// after the last result.
type Batch struct {
	Method string
	Calls  []*Call

	stream        *stream
	first, budget time.Duration // the budget of the first call, and the shortest

	// These hold the successes that are not sent yet.
	succeeded []*Call
	results   *apiv1.ResultBatch
	settled   apimsg.SettledResults
	flushed   int

	notPlaced []*Call // lookups whose errors are not sent yet
}

// addToBatch adds c to the batch with its method and about its budget, or to a new one.
func addToBatch(batches []*Batch, s *stream, c *Call) []*Batch {
	budget := c.budget()
	for _, b := range batches {
		if b.Method == c.method && (budget-b.first).Abs() <= b.first/budgetSpread {
			b.Calls, b.budget = append(b.Calls, c), min(b.budget, budget)
			return batches
		}
	}
	return append(batches, &Batch{Method: c.method, Calls: []*Call{c}, stream: s, first: budget, budget: budget})
}

func (b *Batch) run() {
	ctx, cancel := context.WithDeadline(b.stream.ctx, b.Calls[0].arrived.Add(b.budget))
	defer cancel()
	b.stream.Handler.HandleBatch(ctx, b)
}

// DetachAll runs each call from its start, like a unary call.
func (b *Batch) DetachAll() {
	for _, c := range b.Calls {
		b.stream.detach(c, nil)
	}
}

// Detach finishes a call's first attempt on another goroutine, within the call's own time budget.
// The call is retried if a unary call would be.
func (b *Batch) Detach(c *Call, rest Attempt) { b.stream.detach(c, rest) }

// Fail ends a call's first attempt with err. The call is retried if a unary call would be.
func (b *Batch) Fail(c *Call, err error) {
	b.Detach(c, func(context.Context) (any, error) { return nil, err })
}

// succeed returns the message for the result of c.
func (b *Batch) succeed(c *Call) *apiv1.ResultBatch {
	if b.results == nil {
		b.results, b.settled = &apiv1.ResultBatch{}, apimsg.SettledResults{Room: len(b.Calls) - b.flushed}
	}
	if b.succeeded == nil {
		b.succeeded = make([]*Call, 0, len(b.Calls))
	}
	b.succeeded = append(b.succeeded, c)
	return b.results
}

// Settled ends a Place or Lookup call with its settled placement.
func (b *Batch) Settled(c *Call, e placement.Entry, owner *placement.Member, created bool) {
	m := b.succeed(c)
	b.settled.Add(c.Message.Id, e, owner, created)
	m.Settled = b.settled.Message
}

// NotPlaced ends a Lookup call whose identity is absent.
func (b *Batch) NotPlaced(c *Call) { b.notPlaced = append(b.notPlaced, c) }

// Removed ends a Remove call that is done.
func (b *Batch) Removed(c *Call) {
	m := b.succeed(c)
	m.Results = append(m.Results, resultOf(c.Message.Id, &apiv1.RemoveResponse{Done: true}, nil))
}

// Granted ends an AcquireLock call that holds its lock. ttl is that of its session.
func (b *Batch) Granted(c *Call, token placement.Epoch, ttl time.Duration) {
	m := b.succeed(c)
	if !c.group.compact {
		req := c.Message.AcquireLock
		resp := &apiv1.AcquireLockResponse{Name: req.Name, Token: uint64(token), Session: req.Session, Held: true, Ttl: durationpb.New(ttl)}
		m.Results = append(m.Results, resultOf(c.Message.Id, resp, nil))
		return
	}
	if n := len(b.Calls); m.Granted == nil {
		m.Granted = &apiv1.GrantedResults{Ids: make([]uint64, 0, n), Tokens: make([]uint64, 0, n), TtlsNanos: make([]int64, 0, n)}
	}
	g := m.Granted
	g.Ids, g.Tokens, g.TtlsNanos = append(g.Ids, c.Message.Id), append(g.Tokens, uint64(token)), append(g.TtlsNanos, int64(ttl))
}

// Released ends a ReleaseLock call that has succeeded.
func (b *Batch) Released(c *Call) {
	if m := b.succeed(c); c.group.compact {
		m.Released = append(m.Released, c.Message.Id)
	} else {
		m.Results = append(m.Results, resultOf(c.Message.Id, &apiv1.ReleaseLockResponse{}, nil))
	}
}

// Flush sends the results since the previous Flush, which hold as of v.
func (b *Batch) Flush(v *snapshot.View) {
	b.flushSuccesses(v)
	b.flushNotPlaced()
}

// errNotPlaced stands for the errors of a batch in the metrics, which need only the reason.
var errNotPlaced = apimsg.Errorf(apiv1.ReasonNotPlaced, nil, "not placed")

func (b *Batch) flushNotPlaced() {
	if len(b.notPlaced) == 0 {
		return
	}
	results := make([]*apiv1.CallResult, len(b.notPlaced))
	for i, c := range b.notPlaced {
		results[i] = &apiv1.CallResult{Id: c.Message.Id, Code: uint32(codes.NotFound), Error: apimsg.NotPlacedItem(c.Identity())}
	}
	b.stream.respond(&apiv1.ResultBatch{Results: results}, errNotPlaced, b.notPlaced...)
	b.notPlaced = nil
}

func (b *Batch) flushSuccesses(v *snapshot.View) {
	if b.results == nil {
		return
	}
	b.results.Read = b.stream.Server.ReadInfo(b.stream.ctx, v)
	b.stream.respond(b.results, nil, b.succeeded...)
	b.flushed += len(b.succeeded)
	b.succeeded, b.results = b.succeeded[:0], nil
}
