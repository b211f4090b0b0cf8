package grpcroute

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/berth/berth/lookupclient/internal/route"
)

// failFast lets a call fail while its owner is unreachable, so that it can move to the next owner.
var failFast = grpc.WaitForReady(false)

// attempt is one try of a call.
type attempt struct {
	router *Router
	owners *route.Owners
	target route.Target
	conn   *pooledConn
	buffer route.Buffer
	header string
	id     string
	// trusted is the connection because of which the call requests no mark. Its trust may expire
	// before the response arrives.
	trusted route.Conn

	sent    bool        // the call may have reached the owner
	peer    peer.Peer   // of a unary call
	trailer metadata.MD // of a call that has ended

	cancel            context.CancelFunc
	wait              route.Wait
	aborted, released atomic.Bool
}

// begin returns the context of the call, whose metadata replaces any routing metadata in ctx. The
// caller must end the attempt's wait.
func (a *attempt) begin(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx) // a copy
	if md == nil {
		md = metadata.MD{}
	}
	md[keyRoute] = []string{a.header}
	ctx, a.cancel = context.WithCancel(metadata.NewOutgoingContext(ctx, md))
	a.wait.Target, a.wait.Call = &a.target, a
	a.owners.Waits.BeginRequest(&a.wait)
	return ctx
}

// Abort ends the attempt, because its placement has ended.
func (a *attempt) Abort() {
	a.aborted.Store(true)
	a.cancel()
}

// release ends the call, and returns its connection to the pool. It may be called repeatedly.
func (a *attempt) release() {
	a.cancel()
	if !a.released.Swap(true) {
		a.router.pool.release(a.conn)
	}
}

// explain replaces the error that Abort causes.
func (a *attempt) explain(err error) error {
	if a.aborted.Load() && status.Code(err) == codes.Canceled {
		return a.unknown(route.ErrOwnerEnded)
	}
	return err
}

// verify returns the result of a call that has ended, unless it may not be the owner's.
func (a *attempt) verify(ctx context.Context, local net.Addr, result error) error {
	switch status.Code(result) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		return a.explain(result) // there may have been no response at all
	}
	conns, conn := &a.owners.Conns, route.ConnOf(a.target.Address, local)
	if conn == a.trusted || conns.Trusted(conn) || a.rejected() {
		return result
	}
	if err := conns.Verify(ctx, a.target, conn, len(a.trailer[keyAccepted]) > 0); err != nil {
		return a.unknown(err)
	}
	a.conn.verified.Store(new(conn))
	return result
}

func (a *attempt) unknown(cause error) error {
	return &statusError{route.OutcomeUnknown(a.target, cause), codes.Unavailable}
}

func (a *attempt) rejected() bool { return route.Marks(a.trailer[keyNotHandled], a.id) }

// reportResponse lets other calls wait for the owner's process, if result shows that it responds.
func (a *attempt) reportResponse(result error) {
	switch {
	case a.rejected():
		a.owners.Waits.OnRejection(&a.target)
	case result == nil:
		a.owners.Waits.OnResponse(&a.target)
	}
}

func (a *attempt) invoke(ctx context.Context, method string, args, reply any, options []grpc.CallOption) error {
	last := a.conn.verified.Load()
	trusted := last != nil && a.conn.GetState() == connectivity.Ready && a.owners.Conns.Trusted(*last)
	if trusted && !a.target.LastKnown { // the cluster can verify a new connection, if there is one
		a.header, a.trusted = route.WithoutMark(a.header), *last
	}
	call := a.begin(ctx)
	defer a.release()
	defer a.owners.Waits.End(&a.wait)
	err := a.conn.Invoke(call, method, args, reply, append(slices.Clip(options), failFast, grpc.Peer(&a.peer), grpc.Trailer(&a.trailer))...)
	hideMarks(options)
	a.sent = a.peer.Addr != nil
	if !a.sent { // gRPC sets it only if it opened a stream on a connection
		return err
	}
	return a.verify(ctx, a.peer.LocalAddr, err)
}

// open opens a stream with ctx. opening limits only the wait for its acceptance.
func (a *attempt) open(
	ctx, opening context.Context, desc *grpc.StreamDesc, method string, options []grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx = a.begin(ctx)
	defer a.owners.Waits.End(&a.wait)
	stop := context.AfterFunc(opening, a.cancel)
	finish := grpc.OnFinish(func(error) { a.release() })
	stream, err := a.conn.NewStream(ctx, desc, method, append(slices.Clip(options), failFast, finish)...)
	a.sent = err == nil
	if a.sent {
		err = a.awaitAcceptance(opening, stream)
	}
	if !stop() && (err == nil || status.Code(err) == codes.Canceled) {
		err = status.FromContextError(opening.Err()).Err()
	}
	if err != nil {
		a.release()
		return nil, err
	}
	s := &clientStream{ClientStream: stream, attempt: a, options: options, singleReply: !desc.ServerStreams}
	s.sending = route.Wait{Target: &a.target, Call: a}
	s.receiving = s.sending
	return s, nil
}

// awaitAcceptance waits until the owner has accepted or ended the stream.
func (a *attempt) awaitAcceptance(ctx context.Context, stream grpc.ClientStream) error {
	if header, _ := stream.Header(); len(header[keyAccepted]) > 0 { // RecvMsg reports any error
		return nil
	}
	err := stream.RecvMsg(&emptypb.Empty{})
	if err == nil || errors.Is(err, io.EOF) {
		err = status.Error(codes.FailedPrecondition, "the owner served the stream without grpcroute.StreamInterceptor")
	} else {
		a.trailer = stream.Trailer()
	}
	var local net.Addr
	if p, ok := peer.FromContext(stream.Context()); ok {
		local = p.LocalAddr
	}
	return a.verify(ctx, local, err)
}

// clientStream is an accepted stream. It fails if it waits for an owner whose placement has ended.
type clientStream struct {
	grpc.ClientStream
	attempt            *attempt
	options            []grpc.CallOption
	singleReply        bool
	sending, receiving route.Wait
}

func (s *clientStream) SendMsg(m any) error {
	waits := &s.attempt.owners.Waits
	waits.Begin(&s.sending)
	defer waits.End(&s.sending)
	return s.attempt.explain(s.ClientStream.SendMsg(m))
}

func (s *clientStream) RecvMsg(m any) error {
	waits := &s.attempt.owners.Waits
	waits.Begin(&s.receiving)
	defer waits.End(&s.receiving)
	err := s.ClientStream.RecvMsg(m)
	if err != nil || s.singleReply { // gRPC has ended the call, and filled the options
		hideMarks(s.options)
	}
	return s.attempt.explain(err)
}

func (s *clientStream) Header() (metadata.MD, error) {
	header, err := s.ClientStream.Header() // a copy
	delete(header, keyAccepted)
	return header, err
}

// hideMarks removes the routing metadata from the copies that a call has given to its options.
func hideMarks(options []grpc.CallOption) {
	for _, option := range options {
		switch o := option.(type) {
		case grpc.HeaderCallOption:
			delete(*o.HeaderAddr, keyAccepted)
		case grpc.TrailerCallOption:
			delete(*o.TrailerAddr, keyAccepted)
			delete(*o.TrailerAddr, keyNotHandled)
			delete(*o.TrailerAddr, keyDeadlock)
		}
	}
}
