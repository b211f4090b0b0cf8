package pipeline

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
)

// ErrDeclined indicates that no server has started the call, and none will. The caller should make
// it as a unary call.
var ErrDeclined = errors.New("the call was not started")

// Carries reports whether a stream can carry a call with this request and response type.
func Carries(method string, request, response any) (ok bool) {
	switch request.(type) {
	case *apiv1.LookupRequest:
		_, ok = response.(*apiv1.LookupResponse)
		ok = ok && method == apiv1.Placements_Lookup_FullMethodName
	case *apiv1.PlaceRequest:
		_, ok = response.(*apiv1.PlaceResponse)
		ok = ok && method == apiv1.Placements_Place_FullMethodName
	case *apiv1.RemoveRequest:
		_, ok = response.(*apiv1.RemoveResponse)
		ok = ok && method == apiv1.Placements_Remove_FullMethodName
	case *apiv1.AcquireLockRequest:
		_, ok = response.(*apiv1.AcquireLockResponse)
		ok = ok && method == apiv1.Locks_AcquireLock_FullMethodName
	case *apiv1.ReleaseLockRequest:
		_, ok = response.(*apiv1.ReleaseLockResponse)
		ok = ok && method == apiv1.Locks_ReleaseLock_FullMethodName
	}
	return ok && callgroup.Fits(request)
}

// Call is a call in flight. It belongs to the goroutine that started it.
type Call struct {
	pool    *Pool
	stream  *stream
	id      uint64
	request any
	scratch *apiv1.Placement // may be nil
	ctx     context.Context
	alone   bool
	polled  bool // the stream watches ctx during Poll

	// events receives false if the call is still in flight at slowAt, or when the stream finds that
	// ctx has ended. It receives true once the call has its outcome. The stream clears slowAt when it
	// has sent false.
	events   chan bool
	slowAt   time.Time
	finished bool // true was received from events
	outcome
}

// outcome is how a call ended: with an error of the stream, or with a result in a message.
type outcome struct {
	err   error
	batch *apiv1.ResultBatch
	list  resultList
	index int // in the list
}

// resultList names a list of a ResultBatch.
type resultList uint8

const (
	inResults resultList = iota + 1
	inSettled
	inGranted
	inReleased
)

// Options describe a call.
type Options struct {
	// Timeout is the time until the caller's deadline.
	Timeout time.Duration
	// SlowAt is when [Call.Poll] stops waiting.
	SlowAt time.Time
	// Scratch, if set, may be overwritten and become the placement of the response.
	Scratch *apiv1.Placement
}

// Start sends a request, for which [Carries] must hold, to a server. It does not block. It returns
// nil if the request cannot be sent on a stream now. Otherwise a write now has a request ID, with
// which the caller can retry it.
func (p *Pool) Start(ctx context.Context, address string, request any, o Options) *Call {
	s := p.stream(address)
	if s == nil || !s.ready.Load() {
		return nil
	}
	c, _ := p.idle.Get().(*Call)
	if c == nil {
		c = &Call{pool: p, events: make(chan bool, 2)}
	}
	c.stream, c.request, c.ctx, c.slowAt, c.scratch = s, request, ctx, o.SlowAt, o.Scratch
	if !s.enqueue(c, o.Timeout) {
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

// Poll waits until [Options.SlowAt] at most, or until the call's context ends. It reports whether
// the call has succeeded, and if so, fills in response. Otherwise the caller must call [Call.Extend]
// or [Call.Wait].
func (c *Call) Poll(response any) bool {
	if c.polled {
		c.finished = <-c.events
		if c.finished && c.err == nil {
			c.stream.resumed()
		}
	} else {
		select {
		case c.finished = <-c.events:
		case <-c.ctx.Done():
		}
	}
	return c.finished && c.copyResponse(response)
}

// Extend sets a new [Options.SlowAt] after Poll has returned false. It reports whether the call is still
// in flight and wanted. If so, the caller must call Poll again.
func (c *Call) Extend(slowAt time.Time) bool {
	return !c.finished && c.ctx.Err() == nil && c.stream.extend(c, slowAt)
}

// NotPlaced returns the result of a lookup for which Poll has got NOT_PLACED, and otherwise nil.
func (c *Call) NotPlaced() *apiv1.Error {
	if _, isLookup := c.request.(*apiv1.LookupRequest); !isLookup || !c.finished {
		return nil
	}
	if e := c.result().GetError(); e.GetReason() == string(apiv1.ReasonNotPlaced) {
		return e
	}
	return nil
}

// Release lets the pool reuse a call for which Poll has returned true, or NotPlaced a result.
func (c *Call) Release() {
	c.request, c.scratch, c.ctx, c.finished, c.outcome = nil, nil, nil, false, outcome{}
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
	switch r := c.result(); {
	case c.err != nil:
		return c.err
	case r.GetDeclined():
		return ErrDeclined
	case r.GetError() != nil:
		return statusOf(r)
	case !c.copyResponse(response):
		return status.Error(codes.Internal, "the server sent a result of the wrong type")
	}
	return nil
}

// result returns the call's result, or nil if it has none or one in a compact form.
func (c *Call) result() *apiv1.CallResult {
	if c.list != inResults {
		return nil
	}
	return c.batch.Results[c.index]
}

func statusOf(r *apiv1.CallResult) error {
	e := r.Error
	if e.Reason != "" {
		return apiv1.Status(apiv1.Reason(e.Reason), e.Message, e.Metadata, e.RetryAfter.AsDuration()).Err()
	}
	return status.Error(max(codes.Code(r.Code), codes.Canceled), e.Message) // never OK
}

// copyResponse reports whether the outcome is a response of the expected type, and copies it.
func (c *Call) copyResponse(response any) bool {
	switch c.list {
	case inResults:
		return c.copyResult(c.result(), response)
	case inSettled:
		return c.copySettled(response)
	case inGranted:
		to, ok := response.(*apiv1.AcquireLockResponse)
		if ok {
			req, granted := c.request.(*apiv1.AcquireLockRequest), c.batch.Granted
			ttl := durationpb.New(time.Duration(granted.TtlsNanos[c.index]))
			*to = apiv1.AcquireLockResponse{
				Name:    req.Name,
				Session: req.Session,
				Token:   granted.Tokens[c.index],
				Held:    true,
				Ttl:     ttl,
				Read:    c.batch.Read,
			}
		}
		return ok
	case inReleased:
		to, ok := response.(*apiv1.ReleaseLockResponse)
		if ok {
			*to = apiv1.ReleaseLockResponse{Read: c.batch.Read}
		}
		return ok
	}
	return false
}

func (c *Call) copyResult(result *apiv1.CallResult, response any) bool {
	read := func(own *apiv1.Read) *apiv1.Read {
		if own != nil {
			return own
		}
		return c.batch.Read
	}
	switch to := response.(type) {
	case *apiv1.LookupResponse:
		if r := result.Lookup; r != nil {
			*to = apiv1.LookupResponse{Placement: r.Placement, Explanation: r.Explanation, Read: read(r.Read)}
			return true
		}
	case *apiv1.PlaceResponse:
		if r := result.Place; r != nil {
			*to = apiv1.PlaceResponse{Placement: r.Placement, Created: r.Created, Kept: r.Kept, Read: read(r.Read)}
			return true
		}
	case *apiv1.RemoveResponse:
		if r := result.Remove; r != nil {
			*to = apiv1.RemoveResponse{Done: r.Done, WaitsFor: r.WaitsFor, Placement: r.Placement, Read: read(r.Read)}
			return true
		}
	case *apiv1.AcquireLockResponse:
		if r := result.AcquireLock; r != nil {
			*to = apiv1.AcquireLockResponse{Name: r.Name, Token: r.Token, Session: r.Session, Held: r.Held, Ttl: r.Ttl, Read: read(r.Read)}
			return true
		}
	case *apiv1.ReleaseLockResponse:
		if r := result.ReleaseLock; r != nil {
			*to = apiv1.ReleaseLockResponse{Read: read(r.Read)}
			return true
		}
	}
	return false
}

func (c *Call) copySettled(response any) bool {
	s := c.batch.Settled
	expand := func(kind, key string) *apiv1.Placement {
		t := s.Templates[s.TemplateIndexes[c.index]]
		p := c.scratch
		if p == nil {
			p = new(apiv1.Placement)
		}
		*p = apiv1.Placement{
			Kind: kind, Key: key, Epoch: s.Epochs[c.index], Phase: t.Phase, Member: t.Member, Address: t.Address,
			Draining: t.Draining, Incarnation: t.Incarnation, Reason: t.Reason, Attempt: t.Attempt, Since: t.Since,
		}
		return p
	}
	switch to := response.(type) {
	case *apiv1.LookupResponse:
		req := c.request.(*apiv1.LookupRequest)
		*to = apiv1.LookupResponse{Placement: expand(req.Kind, req.Key), Read: c.batch.Read}
	case *apiv1.PlaceResponse:
		req := c.request.(*apiv1.PlaceRequest)
		*to = apiv1.PlaceResponse{Placement: expand(req.Kind, req.Key), Created: s.Created[c.index], Read: c.batch.Read}
	default:
		return false
	}
	return true
}
