package pipeline

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
)

// ErrDeclined indicates that no server has started the call, and none will. The caller should make
// it as a unary call.
var ErrDeclined = errors.New("the call was not started")

// Carries reports whether a stream can carry a call with these request and response types.
func Carries(method string, request, response any) (ok bool) {
	switch request.(type) {
	case *apiv1.LookupRequest:
		_, ok = response.(*apiv1.LookupResponse)
		return ok && method == apiv1.Placements_Lookup_FullMethodName
	case *apiv1.PlaceRequest:
		_, ok = response.(*apiv1.PlaceResponse)
		return ok && method == apiv1.Placements_Place_FullMethodName
	case *apiv1.AcquireLockRequest:
		_, ok = response.(*apiv1.AcquireLockResponse)
		return ok && method == apiv1.Locks_AcquireLock_FullMethodName
	case *apiv1.ReleaseLockRequest:
		_, ok = response.(*apiv1.ReleaseLockResponse)
		return ok && method == apiv1.Locks_ReleaseLock_FullMethodName
	}
	return false
}

// Call is a call in flight. It belongs to the goroutine that started it.
type Call struct {
	pool      *Pool
	stream    *stream
	id        uint64
	alone     bool
	kind, key string // of a Lookup or a Place

	// events receives false if the call is still in flight at slowAt, and true once it has its
	// outcome. The stream clears slowAt when it has sent false.
	events   chan bool
	slowAt   time.Time
	finished bool // true was received from events
	outcome

	encoded []byte // as an element of CallBatch.calls
}

// outcome is how a call ended: with an error of the stream, a result, or an element of the batch's
// settled results.
type outcome struct {
	err     error
	result  *apiv1.CallResult
	batch   *apiv1.ResultBatch
	settled int // the index, if err and result are nil
}

// Options describe a call.
type Options struct {
	// Timeout is the time until the caller's deadline.
	Timeout time.Duration
	// SlowAt is when [Call.Poll] stops waiting.
	SlowAt time.Time
	// Untraced tells the server not to sample the call.
	Untraced bool
}

// Start sends a request, for which [Carries] must hold, to a server. It does not block, and it does
// not retain request. It returns nil if the request cannot be sent on a stream now.
func (p *Pool) Start(address string, request any, o Options) *Call {
	s := p.stream(address)
	if s == nil || !s.ready.Load() {
		return nil
	}
	c, _ := p.idle.Get().(*Call)
	if c == nil {
		c = &Call{pool: p, events: make(chan bool, 2)}
	}
	c.stream, c.id, c.slowAt = s, s.lastID.Add(1), o.SlowAt
	switch r := request.(type) {
	case *apiv1.LookupRequest:
		c.kind, c.key = r.GetKind(), r.GetKey()
	case *apiv1.PlaceRequest:
		c.kind, c.key = r.GetKind(), r.GetKey()
	}
	var ok bool
	if c.encoded, ok = appendCall(c.encoded[:0], c.id, request, &o); !ok || !s.enqueue(c) {
		return nil
	}
	return c
}

// Server returns the address that the call went to.
func (c *Call) Server() string { return c.stream.address }

// Alone reports whether no other call was in flight on the stream when this one started. Only then
// does its duration measure the server's latency.
func (c *Call) Alone() bool { return c.alone }

// finish delivers the outcome. The stream calls it once, after it has removed the call.
func (c *Call) finish(o outcome) {
	c.outcome = o
	c.events <- true
}

// Poll waits until [Options.SlowAt] at most, and reports whether the call has succeeded. If so, it
// fills in response. Otherwise the caller must call [Call.Wait].
func (c *Call) Poll(ctx context.Context, response any) bool {
	if done := ctx.Done(); done == nil {
		c.finished = <-c.events
	} else {
		select {
		case c.finished = <-c.events:
		case <-done:
		}
	}
	return c.finished && c.err == nil && c.copyResponse(response)
}

// Release lets the pool reuse a call for which Poll has returned true.
func (c *Call) Release() {
	c.finished, c.outcome = false, outcome{}
	c.pool.idle.Put(c)
}

// Wait waits for the result and fills in response. It returns [ErrDeclined], or a gRPC status error
// with the same meaning as that of a unary call. If ctx ends first, it cancels the call.
func (c *Call) Wait(ctx context.Context, response any) error {
	for !c.finished {
		select {
		case c.finished = <-c.events:
		case <-ctx.Done():
			c.stream.cancel(c)
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	switch {
	case c.err != nil:
		return c.err
	case c.result.GetDeclined():
		return ErrDeclined
	case c.result.GetError() != nil:
		return statusOf(c.result)
	case !c.copyResponse(response):
		return status.Error(codes.Internal, "the server sent a result of the wrong type")
	}
	return nil
}

func statusOf(r *apiv1.CallResult) error {
	e := r.Error
	if e.Reason != "" {
		return apiv1.Status(apiv1.Reason(e.Reason), e.Message, e.Metadata, e.RetryAfter.AsDuration()).Err()
	}
	return status.Error(max(codes.Code(r.Code), codes.Canceled), e.Message) // never OK
}

// copyResponse reports whether the result is a response of the expected type, and copies it.
func (c *Call) copyResponse(response any) bool {
	read := func(own *apiv1.Read) *apiv1.Read {
		if own != nil {
			return own
		}
		return c.batch.Read
	}
	if c.result == nil {
		return c.copySettled(response)
	}
	switch to := response.(type) {
	case *apiv1.LookupResponse:
		if r := c.result.Lookup; r != nil {
			*to = apiv1.LookupResponse{Placement: r.Placement, Explanation: r.Explanation, Read: read(r.Read)}
			return true
		}
	case *apiv1.PlaceResponse:
		if r := c.result.Place; r != nil {
			*to = apiv1.PlaceResponse{Placement: r.Placement, Created: r.Created, Kept: r.Kept, Read: read(r.Read)}
			return true
		}
	case *apiv1.AcquireLockResponse:
		if r := c.result.AcquireLock; r != nil {
			*to = apiv1.AcquireLockResponse{Name: r.Name, Token: r.Token, Session: r.Session, Held: r.Held, Ttl: r.Ttl, Read: read(r.Read)}
			return true
		}
	case *apiv1.ReleaseLockResponse:
		if r := c.result.ReleaseLock; r != nil {
			*to = apiv1.ReleaseLockResponse{Read: read(r.Read)}
			return true
		}
	}
	return false
}

// copySettled expands a result in the compact form.
func (c *Call) copySettled(response any) bool {
	s := c.batch.Settled
	t := s.Templates[s.TemplateIndexes[c.settled]]
	p := &apiv1.Placement{
		Kind: c.kind, Key: c.key, Epoch: s.Epochs[c.settled], Phase: t.Phase, Member: t.Member, Address: t.Address,
		Draining: t.Draining, Incarnation: t.Incarnation, Reason: t.Reason, Attempt: t.Attempt, Since: t.Since,
	}
	switch to := response.(type) {
	case *apiv1.LookupResponse:
		*to = apiv1.LookupResponse{Placement: p, Read: c.batch.Read}
	case *apiv1.PlaceResponse:
		*to = apiv1.PlaceResponse{Placement: p, Created: s.Created[c.settled], Read: c.batch.Read}
	default:
		return false
	}
	return true
}
