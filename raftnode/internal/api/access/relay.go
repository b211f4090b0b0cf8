package access

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/internal/role"
)

// originHeader carries an [Origin] over an internal hop. Its values are the address, the ID, the
// role and then the kinds.
const originHeader = "berth-caller-bin"

// Relay returns a context whose outgoing calls name the origin of ctx, in place of any origin that
// its outgoing metadata names.
func Relay(ctx context.Context) context.Context {
	md, ok := metadata.FromOutgoingContext(ctx)
	if !ok {
		md = metadata.MD{}
	}
	if o := originOf(ctx); o.Unknown {
		delete(md, originHeader)
	} else {
		md[originHeader] = append([]string{o.Address, o.ID, o.Role.String()}, o.Kinds...)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

// RelayOptions make a connection apply [Relay] to each call.
func RelayOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, resp any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
		) error {
			return invoke(Relay(ctx), method, req, resp, cc, options...)
		}),
		grpc.WithChainStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			return open(Relay(ctx), desc, cc, method, options...)
		}),
	}
}

// Source returns the origin of an incoming call.
type Source func(context.Context) *Origin

// Relayed returns the Source that reads what [Relay] wrote. Use it only on a gRPC server that
// clients cannot reach. secure indicates that the cluster uses TLS.
func Relayed(secure bool) Source {
	unnamed := &Origin{Caller: Caller{Unknown: secure}}
	return func(ctx context.Context) *Origin {
		v := metadata.ValueFromIncomingContext(ctx, originHeader)
		if len(v) < 3 || (secure && v[1] == "") {
			return unnamed
		}
		o := &Origin{Address: v[0], Caller: Caller{ID: v[1]}}
		if v[2] != role.None.String() {
			o.Role, _ = role.Parse(v[2]) // an unknown role allows nothing
		}
		if len(v) > 3 {
			o.Kinds = v[3:]
		}
		return o
	}
}

// Unary is an interceptor that adds the origin to a call's context.
func (s Source) Unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	return handler(NewContext(ctx, s(ctx)), req)
}

// Stream is an interceptor that adds the origin to a stream's context.
func (s Source) Stream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx := stream.Context()
	return handler(srv, &originStream{stream, NewContext(ctx, s(ctx))})
}

type originStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements [grpc.ServerStream].
func (s *originStream) Context() context.Context { return s.ctx }
