package grpcroute

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/route"
)

// The keys of the routing metadata.
const (
	keyRoute      = "berth-route"
	keyNotHandled = "berth-not-handled" // a trailer
	keyDeadlock   = "berth-deadlock"    // a trailer, beside keyNotHandled
	keyAccepted   = "berth-accepted"    // a response header of streams, and a trailer of unary calls
)

type activationKey struct{}

func withActivation(ctx context.Context, a *lookupclient.Activation) context.Context {
	return context.WithValue(ctx, activationKey{}, a)
}

// Activation returns the activation in which a handler runs. The caller chose its identity, so
// check its Kind if the member hosts several, and authorize the call by it. If the call was not
// routed, the error has code FailedPrecondition, and the handler can return it.
func Activation(ctx context.Context) (*lookupclient.Activation, error) {
	if a, ok := ctx.Value(activationKey{}).(*lookupclient.Activation); ok {
		return a, nil
	}
	return nil, status.Error(codes.FailedPrecondition,
		"the call has no activation: it must be sent through a grpcroute.Router to a server with its interceptors")
}

// UnaryInterceptor runs each routed call inside [lookupclient.Member.Do]. It rejects the call
// unless the member owns the identity under the call's epoch. Calls without routing metadata, such
// as health checks, run without an activation. If a routed handler panics, the activation ends as a
// crash, and the call fails with code Internal.
//
// A protobuf reply of a serial kind is copied inside its turn, so it may refer to the state. The
// reply of another codec must not.
//
// Earlier interceptors also run for rejected calls, so they must have no effect that may happen
// only once.
func UnaryInterceptor(m *lookupclient.Member) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
		if !isRouted(ctx) {
			return handler(ctx, req)
		}
		err = serve(ctx, m, nil, func(ctx *gate.Request, a *lookupclient.Activation, mark bool) (err error) {
			if mark {
				_ = grpc.SetTrailer(ctx, metadata.Pairs(keyAccepted, "1")) // fails only if the call has ended
			}
			reply, err = handler(withActivation(ctx, a), req)
			if message, ok := reply.(proto.Message); ok && err == nil && private.Of(m).IsSerial(a.Identity.Kind) {
				reply = proto.Clone(message) // gRPC marshals it during a later turn
			}
			return err
		})
		return reply, err
	}
}

// StreamInterceptor is like [UnaryInterceptor] for streams. It accepts a routed stream by sending
// the response headers, so the handler can send metadata only in trailers. The handler runs on
// another goroutine than earlier interceptors.
//
// A stream is one request for as long as it lasts, and holds the turn of a serial kind. It ends
// with code Unavailable half a second after its activation begins to stop, or as soon as the lease
// is lost. Its context is then canceled, and RecvMsg and SendMsg fail. A client stream, and a
// server stream in its first ten seconds, may finish while messages keep flowing. At the kind's
// HandlerTimeout, a stream ends in the same way, but the activation continues.
func StreamInterceptor(m *lookupclient.Member) grpc.StreamServerInterceptor {
	return SubscriberInterceptor(m)
}

// SubscriberInterceptor replaces [StreamInterceptor], and runs the given methods inside
// [lookupclient.Member.Subscribe]. They have full names, such as "/shop.Cart/Watch". Their streams
// take no turn of a serial kind, and their context is canceled as soon as the activation begins to
// stop. They must use the state of a serial kind only inside [lookupclient.Activation.Do].
func SubscriberInterceptor(m *lookupclient.Member, methods ...string) grpc.StreamServerInterceptor {
	methods = slices.Clone(methods)
	return func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		if !isRouted(stream.Context()) {
			return handler(server, stream)
		}
		s := &serverStream{ServerStream: stream, info: info, subscriber: slices.Contains(methods, info.FullMethod), begin: time.Now()}
		return s.serve(m, func(s grpc.ServerStream) error { return handler(server, s) })
	}
}

func isRouted(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, keyRoute)) > 0
}

// serve runs the handler of a routed call inside the activation. mark indicates that the sender
// wants the response marked as the owner's. stream is nil for a unary call.
func serve(
	ctx context.Context,
	m *lookupclient.Member,
	stream *serverStream,
	handler func(ctx *gate.Request, a *lookupclient.Activation, mark bool) error,
) error {
	md, _ := metadata.FromIncomingContext(ctx) // a copy
	to, err := route.Parse(md[keyRoute])
	if err != nil {
		return reject(ctx, to.Attempt, err)
	}
	delete(md, keyRoute) // a handler must not see the attempt ID
	var started, returned bool
	var result error
	run := func(ctx *gate.Request, a *lookupclient.Activation) error {
		started = true
		result = handler(ctx, a, to.Mark)
		returned = true
		if isServerError(result) {
			return route.ErrHandlerFailed
		}
		return nil
	}
	scope := to.Enter(metadata.NewIncomingContext(ctx, md))
	spec := gate.Spec{Class: gate.Call, SenderWait: to.Wait}
	if stream != nil && stream.subscriber {
		spec.Class = gate.Subscriber
	} else if stream != nil {
		spec.Transfer = streamTransfer{stream}
	}
	err = private.Of(m).Serve(&scope, to.Identity, to.Epoch, spec, run)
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
	if errors.Is(err, lookupclient.ErrDeadlock) {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(keyDeadlock, "1"))
	}
	if errors.Is(err, lookupclient.ErrGone) {
		return status.Error(codes.Unavailable, publicText(err))
	}
	if errors.Is(err, route.ErrInvalidRoute) {
		return status.Error(codes.InvalidArgument, err.Error()) // it describes only the call
	}
	return status.Error(codeOf(err), publicText(err))
}
