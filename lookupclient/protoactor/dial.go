package protoactor

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/remote"
	"google.golang.org/grpc"
)

// cleanClose is a dial option that makes a stream end with io.EOF if this process has closed it.
//
// protoactor-go takes any other end for a lost connection. It logs an error and terminates the
// endpoint of that address, which by then may be a new one with messages in its queue.
type cleanClose struct{ grpc.DialOption }

func addCleanClose(config *remote.Config) {
	if config == nil || slices.ContainsFunc(config.DialOptions, func(o grpc.DialOption) bool { _, ok := o.(cleanClose); return ok }) {
		return
	}
	config.DialOptions = append(slices.Clip(config.DialOptions), cleanClose{grpc.WithChainStreamInterceptor(openStream)})
}

func openStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		_ = conn.Close() // see closeIfAbandoned
		return nil, err
	}
	return &endpointStream{ClientStream: stream, conn: conn}, nil
}

// endpointStream is the stream of one of protoactor-go's endpoints.
type endpointStream struct {
	grpc.ClientStream
	conn      *grpc.ClientConn
	connected atomic.Bool // the peer has responded to the handshake
	closed    atomic.Bool
	failed    atomic.Bool // a send has failed, so the endpoint stops although it was not terminated
}

func (s *endpointStream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err != nil {
		s.failed.Store(true)
		s.closeIfAbandoned()
	}
	return err
}

func (s *endpointStream) CloseSend() error {
	s.closed.Store(true)
	return s.ClientStream.CloseSend()
}

func (s *endpointStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		s.connected.Store(true)
		return nil
	}
	s.closeIfAbandoned()
	if s.closed.Load() && !s.failed.Load() {
		return io.EOF
	}
	return err
}

// closeIfAbandoned closes the connection of a stream that has failed before the end of its handshake.
// protoactor-go then creates another connection, and would leave this one dialing a dead address.
func (s *endpointStream) closeIfAbandoned() {
	if !s.connected.Load() {
		_ = s.conn.Close()
	}
}
