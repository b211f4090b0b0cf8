package lookupclient

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// NewStream opens a stream to any healthy server. Streams are not retried. A stream ends with
// [io.EOF] or an [*Error]. If the client leaves the server before a stream of responses has started, or
// at any time during a watch, the stream fails with [ErrUnavailable]. The next goes to another server.
func (c *Conn) NewStream(
	ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	c.cluster.Prober.ProbeUnhealthy()
	r := &balancer.Route{Servers: c.cluster.Servers}
	streamCtx, cancel := context.WithCancel(ctx)
	routedCtx := c.cluster.ID.Attach(r.Context(streamCtx))
	s, err := c.cluster.Conn.NewStream(routedCtx, d, method, append(opts, grpc.WaitForReady(false))...)
	if err != nil {
		cancel()
		return nil, c.streamError(ctx, r.WrapError(err))
	}
	return &clientStream{
		ClientStream: s, conn: c, route: r, callerCtx: ctx, cancel: cancel,
		mayFailOver: !d.ClientStreams, resumable: method == apiv1.Placements_Watch_FullMethodName,
	}, nil
}

// streamError converts the error of a stream to this package's errors.
func (c *Conn) streamError(ctx context.Context, err error) error {
	if c.closed.Load() {
		return errClientClosed
	}
	return c.classify(ctx, err, false).withContextErr(ctx)
}

// clientStream wraps a gRPC stream so that it returns this package's errors.
type clientStream struct {
	grpc.ClientStream
	conn           *Conn
	route          *balancer.Route
	callerCtx      context.Context // not the stream's own context, which gRPC cancels on any error
	cancel         context.CancelFunc
	mayFailOver    bool // until the first response, unless it is resumable
	resumable      bool // the caller can continue it on another server
	clusterChecked bool
}

// SendMsg implements [grpc.ClientStream].
func (s *clientStream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err == nil || err == io.EOF {
		return err
	}
	return s.conn.streamError(s.callerCtx, markInvalidRequest(m, err))
}

// markInvalidRequest marks err as unsent if no server can have accepted the request, because it
// contains invalid UTF-8 or is too large. gRPC reports both with codes that a failed response can
// have too.
func markInvalidRequest(request any, err error) error {
	m, ok := request.(proto.Message)
	if !ok {
		return err
	}
	switch status.Code(err) {
	case codes.Internal:
		if _, why := proto.Marshal(m); why != nil {
			return balancer.MarkUnsent(status.Error(codes.InvalidArgument, why.Error()))
		}
	case codes.ResourceExhausted:
		if proto.Size(m) > apiv1.RequestBytesMax {
			return balancer.MarkUnsent(err)
		}
	}
	return err
}

// receive waits for a response. If the stream may fail over, it does so as a unary call does.
func (s *clientStream) receive(m any) error {
	if !s.mayFailOver {
		return s.ClientStream.RecvMsg(m)
	}
	s.mayFailOver = s.resumable
	watch := s.conn.cluster.Prober.Watch
	if s.clusterChecked {
		watch = s.conn.cluster.Prober.WatchMessage
	}
	waiting, stop := context.WithCancel(s.callerCtx)
	defer stop()
	var decided sync.Once // a late probe must not cancel a stream that has responded
	failedOver := false
	watched := watch(waiting, s.route, func() { decided.Do(func() { failedOver = true; s.cancel() }) })
	defer watched.Stop()
	err := s.ClientStream.RecvMsg(m)
	decided.Do(func() {})
	if failedOver {
		// Not UNREACHABLE, at which a caller with Config.GiveUpAfter may give up.
		return apiv1.Status(apiv1.ReasonNoLeader, status.Convert(errNotReady).Message(), nil, 0).Err()
	}
	return err
}

// RecvMsg implements [grpc.ClientStream].
func (s *clientStream) RecvMsg(m any) error {
	err := s.receive(m)
	if err != nil {
		s.cancel()
	}
	if err == nil && !s.clusterChecked {
		s.clusterChecked = true
		_, err = s.conn.cluster.ID.CheckStream(s.ClientStream)
	}
	if err == nil {
		s.conn.cluster.Servers.ObserveMessage(s.route.Server())
		s.conn.cluster.Endpoints.MaybeRefresh()
	}
	if err == nil || err == io.EOF {
		return err
	}
	err = s.conn.streamError(s.callerCtx, s.conn.cluster.SkipForeignCluster(s.route.Server(), s.route.WrapError(err)))
	e, ok := errors.AsType[*Error](err)
	if server := s.route.Server(); server != "" && ok && e.Reason == apiv1.ReasonNoLeader {
		s.conn.cluster.Servers.MarkUnhealthy(server) // open the next stream on another server
		s.conn.cluster.Prober.Probe(server)
	}
	return err
}
