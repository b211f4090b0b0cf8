package lookupclient

import (
	"context"

	"github.com/cenkalti/backoff/v7"
	"google.golang.org/grpc"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
	"github.com/berth/berth/lookupclient/internal/overload"
)

// This file has what the rest of the package may call of a Conn, beyond its exported methods. The rest uses no
// field of a Conn. Besides these, it needs only newConn, Conn.freshIndex, and the outage of a watch.

// newCall returns a call for [Conn.invoke]. If the call goes on a pipeline, the placement in its response may be
// stored in scratch. A caller that reuses all this memory thus saves the allocations of a call.
func newCall(method string, args, reply any, scratch *apiv1.Placement) call {
	return call{method: method, args: args, reply: reply, scratch: scratch}
}

// invoke makes a unary call with retries, in a span if the client has tracing. It fills in the Retry field of the
// request.
func (c *Conn) invoke(ctx context.Context, rpc *call) error {
	if c.tracing == nil {
		return c.call(ctx, rpc)
	}
	return c.tracing.call(ctx, rpc.method, rpc.args, rpc.reply, func(ctx context.Context) error { return c.call(ctx, rpc) })
}

// invokeOwned is like [Conn.Invoke], but does not copy args. It modifies the Retry field of args instead.
func (c *Conn) invokeOwned(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.invoke(ctx, &call{method: method, args: args, reply: reply, opts: opts})
}

// beginResolve returns the permit for one call of [Conn.invokeResolve]. If the leader has recently rejected new
// identities of the kind, only a limited number may be in flight. isFull reports whether that limit is reached.
func (c *Conn) beginResolve(kind string) (_ *overload.Permit, isFull bool) {
	return c.overload.Begin(kind)
}

// invokeResolve makes a Place call that a server treats as a lookup if the identity is settled. It records a
// success, which decides where the next such call goes, and how many may be in flight. permit may be nil.
func (c *Conn) invokeResolve(ctx context.Context, req *apiv1.PlaceRequest, resp *apiv1.PlaceResponse, permit *overload.Permit) error {
	err := c.invoke(ctx, &call{method: apiv1.Placements_Place_FullMethodName, args: req, reply: resp, permit: permit})
	if err == nil {
		c.placeStreak.record(resp.Created)
		c.overload.CountSuccess(req.Kind)
	}
	return err
}

// preferLeader returns a context whose lookups go to the leader instead of a near server.
func preferLeader(ctx context.Context) context.Context {
	return context.WithValue(ctx, atLeaderKey{}, true)
}

// newBackoff returns the delays between the attempts of a call, for a cluster that is not overloaded.
func newBackoff() *backoff.ExponentialBackOff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval, b.MaxInterval = backoffFirst, backoffMax
	return b
}

// knownIndex returns the highest log index that any response has carried.
func (c *Conn) knownIndex() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index
}

// servers returns the servers of the cluster, with their connections.
func (c *Conn) servers() *balancer.Cluster { return c.cluster }

// tlsKeys returns the client's certificate, CAs and revocation lists, or nil without TLS.
func (c *Conn) tlsKeys() *mtls.Keys { return c.keys }

// isClosed reports whether [Conn.Close] has been called.
func (c *Conn) isClosed() bool { return c.closed.Load() }

// done returns a channel that [Conn.Close] closes.
func (c *Conn) done() <-chan struct{} { return c.ctx.Done() }
