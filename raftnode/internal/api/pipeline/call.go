package pipeline

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/callgroup"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/forward"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// Call is a call that the server has started.
type Call struct {
	Message *apiv1.Call

	method   string
	request  any // nil if the server does not know it
	group    *startedGroup
	arrived  time.Time
	timeout  time.Duration // zero if the caller has no deadline
	span     trace.Span    // nil unless the call is sampled
	lookedUp bool          // its identity is not settled under the read lease

	canceled atomic.Bool
	cancel   context.CancelFunc // set once the call has its own goroutine; guarded by stream.mu
}

func (c *Call) init(a arrival, arrived time.Time) {
	c.Message, c.arrived, c.lookedUp = a.group.Call(a.position), arrived, a.lookedUp
	c.timeout = time.Duration(min(c.Message.TimeoutMicros, uint64(2*serving.BudgetMax/time.Microsecond))) * time.Microsecond
	c.method, c.request = callgroup.Request(c.Message)
}

// Canceled reports whether the client has canceled the call.
func (c *Call) Canceled() bool { return c.canceled.Load() }

func (c *Call) cancelLocked() {
	c.canceled.Store(true)
	if c.cancel != nil {
		c.cancel()
	}
}

// Identity returns the identity of a lookup.
func (c *Call) Identity() placement.Identity {
	return placement.Identity{Kind: c.Message.Lookup.Kind, Key: c.Message.Lookup.Key}
}

// budget returns how long the server works on a call that has a timeout.
func (c *Call) budget() time.Duration { return serving.BudgetWithin(c.timeout, serving.BudgetMargin) }

// LookedUp reports whether the call's identity was not settled under the read lease.
func (c *Call) LookedUp() bool { return c.lookedUp }

// batchable reports whether the call is a lookup that needs only a read index, or a first attempt of
// a write that usually takes one command and needs nothing filled in by the server.
func (c *Call) batchable() bool {
	if c.span != nil || c.timeout == 0 {
		return false
	}
	var retry *apiv1.Retry
	var plain bool
	switch r := c.request.(type) {
	case *apiv1.LookupRequest:
		// A lookup that found no lease tries again on its own, which also counts that miss.
		return isPlainLookup(r) && (c.lookedUp || r.Level == apiv1.Level_LEADER)
	case *apiv1.PlaceRequest:
		hasOptions := r.Keep || r.On != 0 || r.CreatedEpoch != 0
		needsLookup := !c.lookedUp && apimsg.LooksUpFirst(r)
		retry, plain = r.Retry, !hasOptions && !needsLookup
	case *apiv1.RemoveRequest:
		retry, plain = r.Retry, r.Epoch == 0
	case *apiv1.AcquireLockRequest:
		retry, plain = r.Retry, r.Session != 0
	case *apiv1.ReleaseLockRequest:
		retry, plain = r.Retry, !r.Close
	}
	return plain && retry.GetRequestId() != "" && retry.KnownIndex != 0 && !retry.Again
}

// resultOf returns the message for a call's response or error.
func resultOf(id uint64, response any, err error) *apiv1.CallResult {
	r := &apiv1.CallResult{Id: id}
	if err != nil {
		r.Error, r.Code = apimsg.ItemError(err), uint32(status.Code(err))
		if reason, _, _ := apiv1.ReasonOf(err); reason == "" {
			r.Error.Reason = "" // as in a unary call: the client must treat the outcome as unknown
		}
		return r
	}
	r.Lookup, _ = response.(*apiv1.LookupResponse)
	r.Place, _ = response.(*apiv1.PlaceResponse)
	r.Remove, _ = response.(*apiv1.RemoveResponse)
	r.AcquireLock, _ = response.(*apiv1.AcquireLockResponse)
	r.ReleaseLock, _ = response.(*apiv1.ReleaseLockResponse)
	return r
}

// Attempt is one attempt to serve a call, or the rest of one.
type Attempt func(ctx context.Context) (any, error)

// detach runs a call on its own goroutine. If a batch has begun the call's first attempt, resume
// finishes that attempt. Otherwise it is nil.
func (s *stream) detach(c *Call, resume Attempt) {
	s.tasks.Go(func() {
		ctx, cancel := s.callContext(c)
		defer cancel()
		resp, err := s.runCall(ctx, c, resume)
		serving.EndSpan(c.span, err)
		s.respond(&apiv1.ResultBatch{Results: []*apiv1.CallResult{resultOf(c.Message.Id, resp, err)}}, err, c)
	})
}

// callContext returns a context like that of a unary call.
func (s *stream) callContext(c *Call) (ctx context.Context, cancel context.CancelFunc) {
	ctx = s.ctx
	if c.span != nil {
		ctx = trace.ContextWithSpan(ctx, c.span)
	}
	if c.timeout == 0 {
		ctx, cancel = context.WithCancel(ctx)
	} else {
		ctx, cancel = context.WithDeadline(ctx, c.arrived.Add(c.timeout))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.cancel = cancel
	if c.Canceled() {
		cancel()
	}
	return ctx, cancel
}

func (s *stream) runCall(ctx context.Context, c *Call, resume Attempt) (any, error) {
	if resume == nil {
		return serving.Describe(ctx, c.request, nil, func(ctx context.Context, req any) (any, error) {
			return s.Handler.Route(ctx, c.method, req)
		})
	}
	// The budget counts from the call's arrival, as if it had run here from the start.
	ctx = serving.WithCallerDeadline(ctx, c.arrived.Add(c.timeout))
	ctx, cancel := context.WithDeadline(ctx, c.arrived.Add(c.budget()))
	defer cancel()
	call := &forward.Call{Server: s.Server, Method: c.method, Request: c.request, Handler: s.Handler.Handle, IsWrite: true}
	resumed := false
	return call.Retry(ctx, func(ctx context.Context) (any, error) {
		if resumed {
			return call.Attempt(ctx)
		}
		resumed = true
		resp, err := resume(ctx)
		return resp, apimsg.AsStatus(err)
	})
}

// maySample reports whether the server may trace a call.
func (s *stream) maySample(c *apiv1.Call) bool { return s.Server.Tracer != nil && !c.Untraced }

// startSpan gives a call the span that it would have as a unary call, if it is sampled.
func (s *stream) startSpan(c *Call) {
	if !s.maySample(c.Message) {
		return
	}
	_, span := s.Server.Tracer.Start(s.ctx, c.method[1:], trace.WithSpanKind(trace.SpanKindServer))
	if span.IsRecording() {
		c.span = span
	}
}
