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

// This file has one attempt of a call, in the order of its steps: choose a server, send, record the
// outcome, and classify the error. conn_retry.go decides whether another attempt follows.

// attempt makes one attempt of a call.
func (c *Conn) attempt(ctx context.Context, rpc *call) (metadata.MD, error) {
	// Each call triggers the probes of unhealthy servers that are due, so that an idle client needs no timer.
	c.cluster.Prober.ProbeUnhealthy()
	if batch, ok := rpc.args.(*apiv1.BatchPlaceRequest); ok {
		n := int64(min(len(batch.GetIdentities()), BatchMax))
		if err := c.enterBatchWindow(ctx, n); err != nil {
			return nil, err
		}
		defer c.batchWindow.Release(n)
		c.advanceKnownIndex(batch)
	}

	route := c.chooseRoute(ctx, rpc)
	reply, isMessage := rpc.reply.(proto.Message)
	hedges := isMessage && c.mayHedge(rpc.method, rpc.args) && onlyStaticOptions(rpc.opts)
	if !hedges {
		return c.invokeOnce(ctx, rpc, route)
	}
	c.hedgeBudget.countLookup()
	// Get the response type now: when the hedge is sent, the first response may be being written
	// into reply.
	x := &hedgedCall{conn: c, rpc: *rpc, reply: reply, replyType: reply.ProtoReflect().Type(), first: route}
	return x.run(ctx)
}

// invokeOnce makes an attempt on one server. A hedged lookup calls it for each of two.
func (c *Conn) invokeOnce(ctx context.Context, rpc *call, route *balancer.Route) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begin := time.Now().Add(-rpc.first.elapsed())

	// A server that has vanished sends no error, so the call would wait until its deadline. To retry it
	// sooner, a slow call is canceled in two cases: its server fails a probe while another server passes one,
	// or its server is no longer the leader.
	var failOver context.CancelFunc
	if !rpc.last && canFailOver(rpc.method, rpc.args) { // no retry would follow the last attempt
		failOver = cancel
	}
	watched := c.cluster.Prober.WatchStarted(ctx, route, failOver, rpc.first.elapsed())
	defer watched.Stop()
	if route.PreferLeader && failOver != nil {
		stopGuard := c.cluster.Leaders.Guard(route, watched, rpc.first.elapsed())
		defer stopGuard()
	}

	header, err := c.send(ctx, rpc, route)
	c.recordOutcome(route, rpc.reply, err, begin)
	if isUnanswered(err) {
		err = explainNoResponse(route, watched, err)
	}
	return header, err
}

// Step 1: choose a server.

// atLeaderKey marks the context of a lookup that should go to the leader.
type atLeaderKey struct{}

// chooseRoute returns the servers that an attempt prefers. gRPC's picker takes one of them when the
// call is sent. A lookup goes to a near server, a call that a follower would only forward goes to the
// leader, and others go to any healthy server.
func (c *Conn) chooseRoute(ctx context.Context, rpc *call) *balancer.Route {
	route := &balancer.Route{Servers: c.cluster.Servers, Explore: rpc.first.explore}
	switch {
	case ctx.Value(atLeaderKey{}) != nil:
		route.PreferLeader = true
	case c.prefersNear(rpc.method, rpc.args):
		route.PreferNear = true
	default:
		route.PreferLeader = rpcinfo.Of(rpc.method).Direct
	}
	if pipelined := rpc.first.call; pipelined != nil { // it already has its server
		route.SentTo(pipelined.Server())
	}
	return route
}

// looksUpFirst reports whether args is a Place request that any server can serve as a lookup.
func looksUpFirst(args any) bool {
	req, ok := args.(*apiv1.PlaceRequest)
	return ok && req.GetLookupFirst()
}

// prefersNear reports whether a call should go to a near server.
func (c *Conn) prefersNear(method string, args any) bool {
	if rpcinfo.Of(method).Hedged {
		return true
	}
	return looksUpFirst(args) && !c.placeStreak.hasBegun()
}

// mayHedge reports whether a second server is queried if the first is slow.
func (c *Conn) mayHedge(method string, args any) bool {
	isLookup := rpcinfo.Of(method).Hedged || looksUpFirst(args)
	return isLookup && c.config.HedgeAfter >= 0
}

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

// Step 2: send.

// send waits for the call's pipeline, or else makes a unary call. [balancer.MaybeSent] tells from its
// error whether a server can have received the request.
func (c *Conn) send(ctx context.Context, rpc *call, route *balancer.Route) (header metadata.MD, err error) {
	pipelined, err := rpc.first.await(ctx, route, rpc.reply)
	if !pipelined {
		ctx = c.cluster.ID.Attach(route.Context(ctx))
		options := append([]grpc.CallOption{grpc.Header(&header)}, rpc.opts...)
		err = c.cluster.Conn.Invoke(ctx, rpc.method, rpc.args, rpc.reply, options...)
	}
	err = markInvalidRequest(rpc.args, err)
	err = route.WrapError(err)
	return header, c.cluster.SkipForeignCluster(route.Server(), err)
}

// isUnanswered reports whether err comes from gRPC or this client. Every error of a server has a reason.
func isUnanswered(err error) bool {
	reason, _, _ := apiv1.ReasonOf(err)
	return err != nil && reason == ""
}

// Step 3: record the outcome.

// recordOutcome updates the record of the attempt's server. begin is when the attempt was sent.
func (c *Conn) recordOutcome(route *balancer.Route, reply any, err error, begin time.Time) {
	server := route.Server()
	if route.PreferLeader {
		c.observeLeader(server, reply, err)
	}
	if server != "" && suggestsBadServer(err) {
		c.cluster.Prober.ProbeFailed(server)
	}

	servedLookup := route.PreferNear && isDefinitive(err)
	switch {
	case isUnanswered(err):
	case !servedLookup:
		c.cluster.Servers.ObserveResponse(server)
	case err == nil && measuresLatency(reply):
		c.cluster.Servers.ObserveLookup(server, max(1, time.Since(begin))) // zero would mean no sample
	default:
		c.cluster.Servers.ObserveLookup(server, 0)
	}
}

// observeLeader infers from the result of a leader-only call whether the server that received it is
// the leader.
func (c *Conn) observeLeader(server string, reply any, err error) {
	if err != nil {
		reason, _, _ := apiv1.ReasonOf(err)
		// A canceled call says nothing about its server.
		isUnresponsive := reason == "" && status.Code(err) != codes.Canceled
		if isUnresponsive || reason == apiv1.ReasonNoLeader {
			c.cluster.Servers.SetLeader(server, false)
		}
		return
	}
	response, ok := reply.(readResponse)
	if !ok {
		return
	}
	read := response.GetRead()
	leads := servedByLeader(read)
	c.cluster.Servers.SetLeader(server, leads)
	if leads && read.GetTerm() != 0 { // without a term, no successor could be recognized
		c.cluster.Leaders.Observe(server, read)
	}
}

// servedByLeader reports whether the server that received a leader-only call is the leader. Any
// server may respond to a Place that looks up first, so its role counts too.
func servedByLeader(r *apiv1.Read) bool {
	return r.GetForwardedBy() == "" && r.GetRole() != apiv1.Role_FOLLOWER && r.GetRole() != apiv1.Role_NONVOTER
}

// suggestsBadServer reports whether a call has timed out, or its server has found no leader.
func suggestsBadServer(err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded || code == codes.Unavailable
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

// Step 4: classify the error.

// errNotReady is the error of an attempt that was canceled in order to fail over to another server.
var errNotReady = status.Error(codes.Unavailable, "the server is not ready or not responding, and another server is ready")

// explainNoResponse replaces gRPC's error for an attempt without a response, if the client knows more.
func explainNoResponse(route *balancer.Route, watched *balancer.WatchedCall, err error) error {
	if watched.FailedOver() {
		return errNotReady // gRPC's Canceled would not be retried
	}
	server := route.Server()
	timedOutAtServer := server != "" && balancer.MaybeSent(err) && status.Code(err) == codes.DeadlineExceeded
	if timedOutAtServer {
		return status.Error(codes.DeadlineExceeded, balancer.AddressOf(server)+" did not respond: "+status.Convert(err).Message())
	}
	return err
}

// classify converts the error of an attempt or a stream to an *Error. The outcome of a write is unknown
// only if it may have been sent.
func (c *Conn) classify(ctx context.Context, err error, isWrite bool) *Error {
	maybeSent := balancer.MaybeSent(err)
	connected := c.cluster.Conn.GetState() == connectivity.Ready
	gaveUp := status.Code(err) == codes.Unavailable || ctx.Err() != nil
	reachedNoServer := isUnanswered(err) && gaveUp && !connected && !maybeSent
	if reachedNoServer || err == balancer.ErrSkipped {
		// gRPC's message would name only one address, and often not its cause.
		message := "no server could be reached: " + c.cluster.DescribeDials()
		return &Error{Reason: apiv1.ReasonUnreachable, Message: message, err: err}
	}
	return toError(err, isWrite && maybeSent)
}
