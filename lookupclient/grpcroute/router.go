package grpcroute

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// Router routes calls to owners, over one connection per owner. It is safe for concurrent use.
type Router struct {
	client *lookupclient.Client
	pool   connPool
}

// NewRouter returns a router that finds owners with client and dials them with options, which must
// include transport credentials. It disables the retry policies of gRPC, which could repeat a call
// that was handled. By default it waits 2s for a connection, and reconnects at least every second.
func NewRouter(client *lookupclient.Client, options ...grpc.DialOption) *Router {
	// With gRPC's defaults, a dead host would use up a call's deadline, and a member that restarts
	// at the same address would be unreachable for up to two minutes.
	defaults := []grpc.DialOption{grpc.WithIdleTimeout(idleTimeout), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
		MinConnectTimeout: 2 * time.Second,
	})}
	options = slices.Concat(defaults, options, []grpc.DialOption{grpc.WithDisableRetry()})
	return &Router{client: client, pool: connPool{options: options, conns: map[string]*pooledConn{}}}
}

// Close closes the router's connections, which ends the calls in flight. It does not close the
// client.
func (r *Router) Close() error { return r.pool.close() }

// Conn returns a connection to whichever member owns id, for a generated client. It is cheap, and
// needs no closing.
//
// A call places id if necessary, and retries what was certainly not handled within the limits of
// [lookupclient.Client.Reach]. A unary call without a deadline gets the timeout of Reach. Opening a
// stream waits until the owner has accepted it, so no message is ever sent twice. An accepted
// stream stays with that owner.
func (r *Router) Conn(id placement.Identity) grpc.ClientConnInterface { return ownerConn{r, id} }

type ownerConn struct {
	router *Router
	id     placement.Identity
}

// attempt is one try of a call.
type attempt struct {
	conn    *grpc.ClientConn
	header  string
	id      string
	release func()      // returns conn to the pool; may be called repeatedly
	sent    bool        // the call may have reached the owner
	trailer metadata.MD // of a failed call
}

// outgoing returns ctx with the attempt's metadata, which replaces any routing metadata in ctx.
func (a *attempt) outgoing(ctx context.Context) context.Context {
	md, ok := metadata.FromOutgoingContext(ctx) // a copy
	if !ok {
		md = metadata.MD{}
	}
	md[keyRoute] = []string{a.header}
	return metadata.NewOutgoingContext(ctx, md)
}

// reach calls try until it succeeds or may have been handled. try must release its attempt.
func (c ownerConn) reach(ctx context.Context, try func(ctx context.Context, a *attempt) error) error {
	hops, err := route.Begin(ctx, c.id)
	if err != nil {
		return &notHandledError{err}
	}
	var result error // kept from Reach, which would retry if it happened to wrap ErrGone
	err = c.router.client.Reach(ctx, c.id, func(ctx context.Context, p lookupclient.Placement) error {
		conn, err := c.router.pool.acquire(p.Address)
		if err != nil {
			return err
		}
		a := &attempt{conn: conn.ClientConn, release: sync.OnceFunc(func() { c.router.pool.release(conn) })}
		a.header, a.id = route.Encode(c.id, p.Epoch, hops)
		result = try(ctx, a)
		if result == nil || a.sent && !route.Marks(a.trailer[keyNotHandled], a.id) {
			return nil
		}
		if status.Code(result) == codes.Unavailable {
			return fmt.Errorf("%w: %w", lookupclient.ErrGone, result)
		}
		return result
	})
	if err != nil {
		return &notHandledError{err}
	}
	return result
}

// failFast lets a call fail while its owner is unreachable, so that it can move to the next owner.
var failFast = grpc.WaitForReady(false)

func (c ownerConn) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	return c.reach(ctx, func(ctx context.Context, a *attempt) error {
		defer a.release()
		var owner peer.Peer // gRPC sets it only if it opened a stream on a connection
		err := a.conn.Invoke(a.outgoing(ctx), method, args, reply, append(slices.Clip(options), failFast, grpc.Peer(&owner), grpc.Trailer(&a.trailer))...)
		a.sent = owner.Addr != nil
		return err
	})
}

func (c ownerConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (stream grpc.ClientStream, err error) {
	err = c.reach(ctx, func(opening context.Context, a *attempt) (err error) {
		// The stream outlives the context of Reach, which limits only the wait for acceptance.
		ctx, cancel := context.WithCancel(a.outgoing(ctx))
		stop := context.AfterFunc(opening, cancel)
		finish := grpc.OnFinish(func(error) { a.release(); cancel() })
		if stream, err = a.conn.NewStream(ctx, desc, method, append(slices.Clip(options), failFast, finish)...); err == nil {
			a.sent = true
			err = a.awaitAcceptance(stream)
		}
		if !stop() && (err == nil || status.Code(err) == codes.Canceled) {
			err = status.FromContextError(opening.Err()).Err()
		}
		if err != nil {
			stream = nil
			cancel()
			a.release()
		}
		return err
	})
	return stream, err
}

// awaitAcceptance waits until the owner has accepted or ended the stream.
func (a *attempt) awaitAcceptance(stream grpc.ClientStream) error {
	if header, _ := stream.Header(); len(header[keyAccepted]) > 0 { // RecvMsg reports any error
		return nil
	}
	err := stream.RecvMsg(&emptypb.Empty{})
	if err == nil || errors.Is(err, io.EOF) {
		return status.Error(codes.FailedPrecondition, "the owner served the stream without grpcroute.StreamInterceptor")
	}
	a.trailer = stream.Trailer()
	return err
}
