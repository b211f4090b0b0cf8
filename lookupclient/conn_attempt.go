package lookupclient

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// looksUpFirst reports whether args is a Place request that any server can serve as a lookup.
func looksUpFirst(args any) bool {
	req, ok := args.(*apiv1.PlaceRequest)
	return ok && req.GetLookupFirst()
}

// atLeaderKey marks the context of a lookup that should go to the leader.
type atLeaderKey struct{}

// prefersNear reports whether a call should go to a near server.
func (c *Conn) prefersNear(method string, args any) bool {
	return rpcinfo.Of(method).Hedged || looksUpFirst(args) && !c.reachPlaces.Load()
}

// mayHedge reports whether a second server is queried if the first is slow.
func (c *Conn) mayHedge(method string, args any) bool {
	return c.config.HedgeAfter >= 0 && (rpcinfo.Of(method).Hedged || looksUpFirst(args))
}

// attempt makes one attempt of a call. A lookup goes to a near server and may be hedged; other
// calls go to any healthy server.
func (c *Conn) attempt(ctx context.Context, rpc *call) (metadata.MD, error) {
	first, method, args := rpc.first, rpc.method, rpc.args
	c.cluster.Prober.ProbeUnhealthy()
	if batch, ok := args.(*apiv1.BatchPlaceRequest); ok {
		n := int64(min(len(batch.GetIdentities()), BatchMax))
		if err := c.enterBatchWindow(ctx, n); err != nil {
			return nil, err
		}
		defer c.batchWindow.Release(n)
		c.advanceKnownIndex(batch)
	}
	atLeader := ctx.Value(atLeaderKey{}) != nil
	near := !atLeader && c.prefersNear(method, args)
	route := &balancer.Route{Stats: c.cluster.Servers, PreferNear: near, PreferLeader: !near && (atLeader || rpcinfo.Of(method).Direct), Explore: first.explore}
	if first.call != nil {
		route.SentTo(first.call.Server())
	}
	message, ok := rpc.reply.(proto.Message)
	if !ok || !c.mayHedge(method, args) || !onlyStaticOptions(rpc.opts) {
		return c.invokeOnce(ctx, rpc, route)
	}
	c.hedgeBudget.countLookup()
	// Get the response type now: when the hedge is sent, the first response may be being written
	// into reply.
	x := &hedgedCall{conn: c, rpc: *rpc, reply: message, replyType: message.ProtoReflect().Type(), first: route}
	return x.run(ctx)
}

// invokeOnce sends a call to one server. If the call is slow, the server is probed. If the server
// is then unresponsive or not ready, and another server is ready, a call that can fail over is
// canceled with errNotReady. So is one whose server is no longer the leader.
func (c *Conn) invokeOnce(ctx context.Context, rpc *call, r *balancer.Route) (header metadata.MD, err error) {
	first, method, args, reply := rpc.first, rpc.method, rpc.args, rpc.reply
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begin := time.Now().Add(-first.elapsed())
	var failOver context.CancelFunc
	if !rpc.last && canFailOver(method, args) { // the last attempt has nothing to gain from a failover
		failOver = cancel
	}
	watched := c.cluster.Prober.Watch(ctx, r, failOver)
	defer watched.Stop()
	if r.PreferLeader && failOver != nil {
		defer c.cluster.Leaders.Guard(r, watched, first.elapsed())()
	}
	pipelined, err := first.await(ctx, r, reply)
	if !pipelined {
		err = c.cluster.Conn.Invoke(c.cluster.ID.Attach(r.Context(ctx)), method, args, reply, append([]grpc.CallOption{grpc.Header(&header)}, rpc.opts...)...)
	}
	err = c.cluster.SkipForeignCluster(r.Server(), r.WrapError(markInvalidRequest(args, err)))
	if r.PreferLeader {
		c.observeLeader(r.Server(), reply, err)
	}
	if at := r.Server(); at != "" && suggestsBadServer(err) {
		c.cluster.Prober.ProbeFailed(at)
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason == "" && err != nil { // the error did not come from the server
		if at := r.Server(); watched.FailedOver() {
			err = errNotReady
		} else if at != "" && balancer.MaybeSent(err) && status.Code(err) == codes.DeadlineExceeded {
			err = status.Error(codes.DeadlineExceeded, balancer.AddressOf(at)+" did not respond: "+status.Convert(err).Message())
		}
		return header, err
	}
	if !r.PreferNear || !isDefinitive(err) {
		c.cluster.Servers.ObserveResponse(r.Server())
		return header, err
	}
	took := time.Duration(0)
	if err == nil && measuresLatency(reply) {
		took = max(1, time.Since(begin))
	}
	c.cluster.Servers.ObserveLookup(r.Server(), took)
	return header, err
}

// suggestsBadServer reports whether a call has timed out, or its server has found no leader.
func suggestsBadServer(err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded || code == codes.Unavailable
}

// observeLeader infers from the result of a leader-only call whether the server that received it is
// the leader.
func (c *Conn) observeLeader(at string, reply any, err error) {
	if a, ok := reply.(readResponse); err == nil && ok {
		leads := servedByLeader(a.GetRead())
		c.cluster.Servers.SetLeader(at, leads)
		if leads && a.GetRead().GetTerm() != 0 {
			c.cluster.Leaders.Observe(at, a.GetRead())
		}
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason == apiv1.ReasonNoLeader || reason == "" && err != nil && status.Code(err) != codes.Canceled {
		c.cluster.Servers.SetLeader(at, false)
	}
}

// errNotReady is the error of an attempt that was canceled in order to fail over to another server.
var errNotReady = status.Error(codes.Unavailable, "the server is not ready or not responding, and another server is ready")

// canFailOver reports whether a call may be canceled on one server and retried on another. The call
// must be retryable, and canceling it must have no side effect. Canceling an AcquireLock call gives
// up its place in the queue, unless Stay is set.
func canFailOver(method string, args any) bool {
	if lock, ok := args.(*apiv1.AcquireLockRequest); ok && !lock.Stay {
		return false
	}
	info := rpcinfo.Of(method)
	return !info.Write || info.RequestID || apiv1.Repeatable(args)
}

// servedByLeader reports whether the server that received a leader-only call is the leader. Any
// server may respond to a Place that looks up first, so its role counts too.
func servedByLeader(r *apiv1.Read) bool {
	return r.GetForwardedBy() == "" && r.GetRole() != apiv1.Role_FOLLOWER && r.GetRole() != apiv1.Role_NONVOTER
}

// latencySampleResultsMax is the largest batch that yields a latency sample. A server needs about
// 0.1 ms for a batch of this size.
const latencySampleResultsMax = 100

// measuresLatency reports whether a response's round-trip time is a valid latency sample: the
// server answered locally, and the request was small.
func measuresLatency(reply any) bool {
	if x, ok := reply.(*apiv1.BatchLookupResponse); ok && len(x.Results) > latencySampleResultsMax {
		return false
	}
	a, ok := reply.(readResponse)
	return ok && a.GetRead().GetLevel() == apiv1.Level_LEASED
}

// classify converts err to an *Error. If no server was reachable, nothing was sent, and the message
// describes each address.
func (c *Conn) classify(ctx context.Context, err error, isWrite bool) *Error {
	unreachable := status.Code(err) == codes.Unavailable && c.cluster.Conn.GetState() != connectivity.Ready && !balancer.MaybeSent(err)
	if r, _, _ := apiv1.ReasonOf(err); err == balancer.ErrSkipped || r == "" && (unreachable || ctx.Err() != nil && c.cluster.Conn.GetState() != connectivity.Ready && !balancer.MaybeSent(err)) {
		return &Error{Reason: apiv1.ReasonUnreachable, Message: "no server could be reached: " + c.cluster.DescribeDials(), err: err}
	}
	return toError(err, isWrite && balancer.MaybeSent(err))
}
