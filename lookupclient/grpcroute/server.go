package grpcroute

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// The keys of the routing metadata.
const (
	keyRoute      = "berth-route"
	keyNotHandled = "berth-not-handled" // a trailer
	keyAccepted   = "berth-accepted"    // a response header of streams
)

type activationKey struct{}

// Activation returns the activation in which a handler runs. The caller chose its identity, so
// check its Kind if the member hosts several, and authorize the call by it. If the call was not
// routed, the error has code FailedPrecondition, and the handler can return it.
func Activation(ctx context.Context) (*lookupclient.Activation, error) {
	if a, ok := ctx.Value(activationKey{}).(*lookupclient.Activation); ok {
		return a, nil
	}
	return nil, status.Error(codes.FailedPrecondition, "the call has no activation: it must be sent through a grpcroute.Router to a server with its interceptors")
}

// UnaryInterceptor runs each routed call inside [lookupclient.Member.Do]. It rejects the call
// unless the member owns the identity under the call's epoch. Calls without routing metadata, such
// as health checks, run without an activation. If a routed handler panics, the activation ends as a
// crash, and the call fails with code Internal.
//
// Earlier interceptors also run for rejected calls, so they must have no effect that may happen
// only once.
func UnaryInterceptor(m *lookupclient.Member) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
		err = serve(ctx, m, func(ctx context.Context, _ bool) (err error) {
			reply, err = handler(ctx, req)
			return err
		})
		return reply, err
	}
}

// StreamInterceptor is like [UnaryInterceptor] for streams. It accepts a routed stream by sending
// the response headers, so the handler can send metadata only in trailers.
//
// A stream is one request for as long as it lasts. It holds back a graceful release, so a
// long-lived handler must return when [lookupclient.Activation.Stopping] is closed.
func StreamInterceptor(m *lookupclient.Member) grpc.StreamServerInterceptor {
	return func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		return serve(stream.Context(), m, func(ctx context.Context, routed bool) error {
			if !routed {
				return handler(server, stream)
			}
			if err := stream.SendHeader(metadata.Pairs(keyAccepted, "1")); err != nil {
				return err
			}
			return handler(server, &serverStream{stream, ctx})
		})
	}
}

// serverStream replaces the context of a stream.
type serverStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *serverStream) Context() context.Context { return s.ctx }

// serve runs handler, inside the activation if the call is routed.
func serve(ctx context.Context, m *lookupclient.Member, handler func(ctx context.Context, routed bool) error) error {
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	header := md[keyRoute]
	if len(header) == 0 {
		return handler(ctx, false)
	}
	to, err := route.Parse(header)
	if err != nil {
		return reject(ctx, to.Attempt, err)
	}
	delete(md, keyRoute) // a handler must not see the attempt ID
	var started, returned bool
	var result error
	err = m.Do(to.Enter(metadata.NewIncomingContext(ctx, md)), to.Identity, to.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		started = true
		result = handler(context.WithValue(ctx, activationKey{}, a), true)
		returned = true
		return nil
	})
	switch {
	case !started:
		return reject(ctx, to.Attempt, err)
	case !returned:
		return status.Errorf(codes.Internal, "the handler of %v panicked", to.Identity)
	}
	return result
}

// reject marks a call whose handler did not start. Code Unavailable makes the sender retry.
func reject(ctx context.Context, attempt string, err error) error {
	_ = grpc.SetTrailer(ctx, metadata.Pairs(keyNotHandled, attempt)) // fails only if the call has ended
	if errors.Is(err, lookupclient.ErrGone) {
		return status.Error(codes.Unavailable, err.Error())
	}
	return status.Error(codeOf(err), err.Error())
}
