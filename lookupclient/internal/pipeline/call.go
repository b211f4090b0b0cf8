package pipeline

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
)

// callBytesMax is the size of the largest call that goes on a stream. Valid calls are smaller.
const callBytesMax = 8 << 10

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
	pool   *Pool
	stream *stream
	id     uint64
	alone  bool
	done   chan struct{} // receives one value when result or err is set
	timer  *time.Timer

	finished bool // the value was received from done
	result   *apiv1.CallResult
	read     *apiv1.Read // of the result's batch
	err      error

	message apiv1.Call // scratch space, as is encoded
	encoded []byte
}

// Start sends a request, for which [Carries] must hold, to a server. It does not block, and it does
// not retain request. It returns nil if the request cannot be sent on a stream now.
func (p *Pool) Start(address string, request any, timeout time.Duration, untraced bool) *Call {
	s := p.stream(address)
	if s == nil || !s.ready.Load() {
		return nil
	}
	c, _ := p.idle.Get().(*Call)
	if c == nil {
		c = &Call{pool: p, done: make(chan struct{}, 1)}
	}
	c.stream, c.id = s, s.lastID.Add(1)
	if c.encode(request, timeout, untraced) != nil || len(c.encoded) > callBytesMax || !s.enqueue(c) {
		return nil
	}
	return c
}

// encode encodes the call as an element of CallBatch.calls. Doing that on the caller's goroutine
// spreads the work, and keeps one request that cannot be encoded from failing its batch.
func (c *Call) encode(request any, timeout time.Duration, untraced bool) (err error) {
	const callsField = 1
	m := &c.message
	m.Id, m.TimeoutMicros, m.Untraced = c.id, uint64(max(1, timeout.Microseconds())), untraced
	m.Lookup, _ = request.(*apiv1.LookupRequest)
	m.Place, _ = request.(*apiv1.PlaceRequest)
	m.AcquireLock, _ = request.(*apiv1.AcquireLockRequest)
	m.ReleaseLock, _ = request.(*apiv1.ReleaseLockRequest)
	c.encoded = protowire.AppendTag(c.encoded[:0], callsField, protowire.BytesType)
	c.encoded = protowire.AppendVarint(c.encoded, uint64(proto.Size(m)))
	c.encoded, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(c.encoded, m)
	return err
}

// Server returns the address that the call went to.
func (c *Call) Server() string { return c.stream.address }

// Alone reports whether no other call was in flight on the stream when this one started. Only then
// does its duration measure the server's latency.
func (c *Call) Alone() bool { return c.alone }

// finish delivers the outcome. The stream calls it once.
func (c *Call) finish(result *apiv1.CallResult, read *apiv1.Read, err error) {
	c.result, c.read, c.err = result, read, err
	c.done <- struct{}{}
}

// Poll waits for up to timeout, and reports whether the call has succeeded. If so, it fills in
// response. Otherwise the caller must call [Call.Wait].
func (c *Call) Poll(ctx context.Context, timeout time.Duration, response any) bool {
	if c.timer == nil {
		c.timer = time.NewTimer(timeout)
	} else {
		c.timer.Reset(timeout)
	}
	select {
	case <-c.done:
		c.finished = true
	case <-c.timer.C:
	case <-ctx.Done():
	}
	c.timer.Stop()
	return c.finished && c.err == nil && c.copyResponse(response)
}

// Release lets the pool reuse a call for which Poll has returned true.
func (c *Call) Release() {
	c.finished, c.result, c.read = false, nil, nil
	c.pool.idle.Put(c)
}

// Wait waits for the result and fills in response. It returns [ErrDeclined], or a gRPC status error
// with the same meaning as that of a unary call. If ctx ends first, it cancels the call.
func (c *Call) Wait(ctx context.Context, response any) error {
	if !c.finished {
		select {
		case <-c.done:
		case <-ctx.Done():
			c.stream.cancel(c)
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	switch {
	case c.err != nil:
		return c.err
	case c.result.Declined:
		return ErrDeclined
	case c.result.Error != nil:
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
		return c.read
	}
	switch to := response.(type) {
	case *apiv1.LookupResponse:
		if r := c.result.Lookup; r != nil {
			*to = apiv1.LookupResponse{Placement: r.Placement, Explanation: r.Explanation, Read: read(r.Read)}
			return true
		}
	case *apiv1.PlaceResponse:
		if r := c.result.Place; r != nil {
			*to = apiv1.PlaceResponse{Placement: r.Placement, Created: r.Created, Read: read(r.Read)}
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
