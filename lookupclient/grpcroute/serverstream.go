package grpcroute

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/route"
)

// shortStream is the age up to which a server stream counts as a download, and not as a
// subscription that would never finish.
const shortStream = 10 * time.Second

var errStreamEnded = status.Error(codes.Unavailable, route.ErrStreamEnded.Error())

// serverStream is a routed stream on its owner.
type serverStream struct {
	grpc.ServerStream
	info       *grpc.StreamServerInfo
	subscriber bool
	begin      time.Time

	// Set before the handler starts.
	ctx         context.Context
	stopWaiting context.CancelFunc // makes serve return
	request     *gate.Request
	activation  *lookupclient.Activation

	moved     atomic.Bool // a message was sent or received since the last call of mayContinue
	receiving atomic.Bool
	ended     atomic.Bool
	returned  atomic.Bool // the handler has returned or panicked
}

// serve runs handler in the activation, and returns when either has ended. The handler runs on its
// own goroutine, because only the return of the interceptor interrupts RecvMsg and SendMsg. The
// activation still waits for the handler.
func (s *serverStream) serve(m *lookupclient.Member, handler func(grpc.ServerStream) error) error {
	started, done := make(chan struct{}), make(chan struct{})
	result := status.Error(codes.Internal, "the handler exited its goroutine")
	waiting, stopWaiting := context.WithCancel(context.Background())
	s.stopWaiting = stopWaiting
	go func() {
		defer stopWaiting()
		defer close(done)
		result = serve(s.ServerStream.Context(), m, s, func(ctx *gate.Request, a *lookupclient.Activation, _ bool) error {
			if err := s.SendHeader(metadata.Pairs(keyAccepted, "1")); err != nil {
				return err
			}
			s.ctx, s.request, s.activation = withActivation(ctx, a), ctx, a
			close(started)
			defer s.returned.Store(true)
			err := handler(s)
			if ctx.Err() != nil && s.ServerStream.Context().Err() == nil {
				return errStreamEnded // whatever the handler returns, the client must reconnect
			}
			return err
		})
	}()
	select {
	case <-done:
		return result
	case <-started:
	}
	if !route.AwaitStreamEnd(private.Of(s.activation), waiting.Done(), s.mayContinue) && !s.ended.Load() {
		return result
	}
	s.ended.Store(true)
	if s.returned.Load() {
		<-done
		return result
	}
	if s.ctx.Err() == nil { // which sets a lost lease as the cause
		s.request.Cancel(route.ErrStreamEnded)
	}
	return errStreamEnded
}

// mayContinue reports whether the stream is an upload or a download that makes progress.
func (s *serverStream) mayContinue() bool {
	moved := s.moved.Swap(false)
	switch {
	case s.subscriber, s.info.IsClientStream && s.info.IsServerStream:
		return false
	case s.info.IsClientStream:
		return moved || !s.receiving.Load()
	}
	return moved && time.Since(s.begin) < shortStream
}

// streamTransfer implements [gate.Transfer]. The application sees serverStream, so the methods are on this type.
type streamTransfer struct{ stream *serverStream }

func (c streamTransfer) WaitsForClient(time.Duration) bool { return true }
func (c streamTransfer) MayFinish() bool                   { return c.stream.mayContinue() }
func (c streamTransfer) IsSteady(time.Duration) bool       { return false }

func (c streamTransfer) Cut() {
	c.stream.ended.Store(true)
	c.stream.stopWaiting()
}

// hasEnded reads the clock, so that a process that resumes after a pause serves no message.
func (s *serverStream) hasEnded() bool { return s.ended.Load() || s.activation.LeaseLeft() <= 0 }

func (s *serverStream) Context() context.Context { return s.ctx }

func (s *serverStream) RecvMsg(m any) error {
	if s.hasEnded() {
		return errStreamEnded
	}
	s.receiving.Store(true)
	err := s.ServerStream.RecvMsg(m)
	s.moved.Store(true)
	s.receiving.Store(false)
	if s.hasEnded() {
		return errStreamEnded
	}
	return err
}

func (s *serverStream) SendMsg(m any) error {
	if s.hasEnded() {
		return errStreamEnded
	}
	defer s.moved.Store(true)
	return s.ServerStream.SendMsg(m)
}
