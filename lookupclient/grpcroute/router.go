package grpcroute

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/internal/deadconn"
	"github.com/berth/berth/internal/private"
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
// Its default dialer uses no proxy, and fails a connection within 25s if the owner's host becomes unreachable.
func NewRouter(client *lookupclient.Client, options ...grpc.DialOption) *Router {
	// With gRPC's defaults, a dead host would use up a call's deadline, and a member that restarts
	// at the same address would be unreachable for up to two minutes.
	defaults := []grpc.DialOption{grpc.WithIdleTimeout(idleTimeout), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
		MinConnectTimeout: 2 * time.Second,
	})}
	// gRPC's own pings would need the consent of each owner's server.
	defaults = append(defaults, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return deadconn.Dialer{}.DialContext(ctx, "tcp", address)
	}))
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
// stream stays with that owner. A call or stream that waits for a frozen owner fails with
// [ErrOutcomeUnknown] 200ms after that member has expired, once it has waited 500ms to 1s. Without
// Config.Cache, or if the placement has ended in another way, it waits about a second longer. A call
// gets up to 15s more while the owner's process rejects other calls.
func (r *Router) Conn(id placement.Identity) grpc.ClientConnInterface { return ownerConn{r, id} }

type ownerConn struct {
	router *Router
	id     placement.Identity
}

// reach calls try until it succeeds or may have been handled. try must release its attempt.
func (c ownerConn) reach(ctx context.Context, try func(ctx context.Context, a *attempt) error) error {
	hops, err := route.Begin(ctx, c.id)
	if err != nil {
		return newNotHandledError(err)
	}
	var result error // kept from Reach, which would retry if it happened to wrap ErrGone
	err = c.router.client.Reach(ctx, c.id, func(ctx context.Context, p lookupclient.Placement) error {
		conn, err := c.router.pool.acquire(p.Address)
		if err != nil {
			return err
		}
		a := &attempt{router: c.router, owners: private.Of(c.router.client).Owners(), conn: conn}
		a.target = route.Target{
			Identity: c.id, Epoch: p.Epoch, LastKnown: p.LastKnown,
			Member: p.Member, Incarnation: p.Incarnation, Address: p.Address,
		}
		a.header, a.id = a.buffer.Encode(ctx, c.id, p.Epoch, route.Outgoing{Hops: hops}) // gRPC sends the deadline
		result = try(ctx, a)
		a.reportResponse(result)
		switch code := status.Code(result); {
		case result == nil || (a.sent && !a.rejected()):
			return nil
		case code == codes.Unavailable, a.aborted.Load():
			return fmt.Errorf("%w: %w", lookupclient.ErrGone, result)
		case a.sent && len(a.trailer[keyDeadlock]) > 0:
			return fmt.Errorf("%w: %v", lookupclient.ErrDeadlock, c.id)
		case a.sent && rejections[code] != nil:
			return fmt.Errorf("%w: %w", rejections[code], result)
		}
		return result
	})
	if err != nil {
		return newNotHandledError(err)
	}
	return result
}

func (c ownerConn) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	return c.reach(ctx, func(ctx context.Context, a *attempt) error { return a.invoke(ctx, method, args, reply, options) })
}

func (c ownerConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (stream grpc.ClientStream, err error) {
	err = c.reach(ctx, func(opening context.Context, a *attempt) (err error) {
		stream, err = a.open(ctx, opening, desc, method, options) // it outlives the context of Reach
		return err
	})
	return stream, err
}
