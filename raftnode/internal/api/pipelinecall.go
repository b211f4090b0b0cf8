package api

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/apimsg"
	"github.com/berth/berth/raftnode/internal/serving"
)

// pipelineMethod is a method that a pipeline carries.
type pipelineMethod struct {
	name   string // the full gRPC name
	handle func(s *Server, ctx context.Context, req any) (any, error)
}

func newPipelineMethod[Service, Req, Resp any](name string, service func(*Server) Service, handle func(Service, context.Context, Req) (Resp, error)) *pipelineMethod {
	return &pipelineMethod{name, func(s *Server, ctx context.Context, req any) (any, error) { return handle(service(s), ctx, req.(Req)) }}
}

func placementsOf(s *Server) *Server { return s }
func locksOf(s *Server) *lockService { return &s.locks }

var (
	lookupMethod  = newPipelineMethod(apiv1.Placements_Lookup_FullMethodName, placementsOf, (*Server).Lookup)
	placeMethod   = newPipelineMethod(apiv1.Placements_Place_FullMethodName, placementsOf, (*Server).Place)
	acquireMethod = newPipelineMethod(apiv1.Locks_AcquireLock_FullMethodName, locksOf, (*lockService).AcquireLock)
	releaseMethod = newPipelineMethod(apiv1.Locks_ReleaseLock_FullMethodName, locksOf, (*lockService).ReleaseLock)
)

// pipelineCall is a call that the server has started on a pipeline.
type pipelineCall struct {
	message *apiv1.Call
	method  *pipelineMethod // nil if the server does not know the request
	request any             // the field of message that method takes
	arrived time.Time       // timeout counts from here
	timeout time.Duration   // zero if the caller has no deadline
	charge  *messageCharge  // shared with the other calls of its message
	span    trace.Span      // nil unless the call is sampled

	canceled atomic.Bool        // the client has given up
	cancel   context.CancelFunc // set once the call has its own goroutine; guarded by pipeline.mu
}

func (c *pipelineCall) init(m *apiv1.Call, arrived time.Time, charge *messageCharge) {
	c.message, c.arrived, c.charge = m, arrived, charge
	c.timeout = time.Duration(min(m.TimeoutMicros, uint64(2*serving.BudgetMax/time.Microsecond))) * time.Microsecond
	c.method, c.request = requestIn(m)
}

// requestIn returns the request of a message, or nil if the server does not know it. If a message
// has several, it returns the one that [leasedIdentity] uses.
func requestIn(m *apiv1.Call) (*pipelineMethod, any) {
	switch {
	case m.Lookup != nil:
		return lookupMethod, m.Lookup
	case m.Place != nil:
		return placeMethod, m.Place
	case m.AcquireLock != nil:
		return acquireMethod, m.AcquireLock
	case m.ReleaseLock != nil:
		return releaseMethod, m.ReleaseLock
	}
	return nil, nil
}

// budget returns how long the server works on a call that has a timeout.
func (c *pipelineCall) budget() time.Duration {
	return serving.BudgetWithin(c.timeout, serving.BudgetMargin)
}

// batchable reports whether the call is a first attempt of a write that usually takes one command,
// and needs nothing filled in by the server.
func (c *pipelineCall) batchable() bool {
	r, ok := c.request.(apiv1.Retried)
	if !ok || c.span != nil || c.timeout == 0 {
		return false
	}
	if retry := r.GetRetry(); retry.GetRequestId() == "" || retry.KnownIndex == 0 || retry.Again {
		return false
	}
	switch c.method {
	case placeMethod:
		return !c.message.Place.Keep && c.message.Place.CreatedEpoch == 0
	case acquireMethod:
		return c.message.AcquireLock.Session != 0
	case releaseMethod:
		return !c.message.ReleaseLock.Close
	}
	return true
}

// result returns the message for the call's response or error.
func (c *pipelineCall) result(response any, err error) *apiv1.CallResult {
	r := &apiv1.CallResult{Id: c.message.Id}
	if err != nil {
		r.Error, r.Code = apimsg.ItemError(err), uint32(status.Code(err))
		if reason, _, _ := apiv1.ReasonOf(err); reason == "" {
			r.Error.Reason = "" // as in a unary call: the client must treat the outcome as unknown
		}
		return r
	}
	r.Lookup, _ = response.(*apiv1.LookupResponse)
	r.Place, _ = response.(*apiv1.PlaceResponse)
	r.AcquireLock, _ = response.(*apiv1.AcquireLockResponse)
	r.ReleaseLock, _ = response.(*apiv1.ReleaseLockResponse)
	return r
}
