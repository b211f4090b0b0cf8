package lookupclient

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	hedgeAfterDefault = 50 * time.Millisecond
	// hedgeLatencyFactor times the latency of the nearest server is the minimum hedging delay.
	hedgeLatencyFactor = 4
	// One in hedgeEvery lookups may be hedged, plus a burst of hedgeBurst.
	hedgeEvery, hedgeBurst = 10, 10
)

// hedgedMethods are the calls that go to a near server and may be hedged. They are read-only, and
// each request states its own consistency requirements, so any server's response is valid.
var hedgedMethods = map[string]bool{
	apiv1.Placements_Lookup_FullMethodName:      true,
	apiv1.Placements_BatchLookup_FullMethodName: true,
}

// leaderMethods are frequent calls that only the leader can serve. They go directly to the leader
// once it is known, because forwarding by a follower adds about 50% to their cost.
var leaderMethods = map[string]bool{
	apiv1.Placements_Place_FullMethodName:      true,
	apiv1.Placements_BatchPlace_FullMethodName: true,
	apiv1.Placements_Remove_FullMethodName:     true,
	apiv1.Placements_Move_FullMethodName:       true,
	apiv1.Sessions_KeepSession_FullMethodName:  true,
	apiv1.Locks_AcquireLock_FullMethodName:     true,
	apiv1.Locks_RenewLock_FullMethodName:       true,
	apiv1.Locks_ReleaseLock_FullMethodName:     true,
}

// hedgeBudget limits how many lookups are hedged, so that hedging does not overload a cluster that
// is already slow.
type hedgeBudget struct {
	mu    sync.Mutex
	spent int // each hedge adds hedgeEvery, and each lookup subtracts one
}

// countLookup credits the budget for one lookup.
func (h *hedgeBudget) countLookup() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spent = max(0, h.spent-1)
}

// tryHedge reports whether the budget allows a hedge, and charges it if so.
func (h *hedgeBudget) tryHedge() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.spent > (hedgeBurst-1)*hedgeEvery {
		return false
	}
	h.spent += hedgeEvery
	return true
}

// probeUnhealthy probes the unhealthy servers that were not probed recently.
func (c *Conn) probeUnhealthy() {
	for _, address := range c.stats.dueForProbe() {
		c.probe(address)
	}
}

// attempt makes one attempt of a call. A lookup goes to a near server and may be hedged; other
// calls go to any healthy server. last indicates that the call will not be retried.
func (c *Conn) attempt(ctx context.Context, last bool, method string, args, reply any, opts []grpc.CallOption) (metadata.MD, error) {
	c.probeUnhealthy()
	if !hedgedMethods[method] {
		return c.invokeOnce(ctx, &route{Stats: c.stats, PreferLeader: leaderMethods[method], last: last}, method, args, reply, opts)
	}
	message, ok := reply.(proto.Message)
	if !ok || c.config.HedgeAfter < 0 || !onlyStaticOptions(opts) {
		return c.invokeOnce(ctx, &route{Stats: c.stats, PreferNear: true, last: last}, method, args, reply, opts)
	}
	c.hedgeBudget.countLookup()
	// Get the response type now: when the hedge is sent, the first response may be being written
	// into reply.
	x := &hedgedCall{conn: c, method: method, args: args, reply: message, replyType: message.ProtoReflect().Type(), delay: c.hedgeDelay()}
	x.first.last, x.second.last = last, last
	return x.run(ctx, opts)
}

// hedgeDelay returns how long a lookup waits for one server before it is also sent to another.
func (c *Conn) hedgeDelay() time.Duration {
	return max(c.config.HedgeAfter, hedgeLatencyFactor*c.stats.MinLatency())
}

// onlyStaticOptions reports whether opts has only options that are safe to use with hedging and
// batching. Other options may write results back to the caller.
func onlyStaticOptions(opts []grpc.CallOption) bool {
	for _, o := range opts {
		if _, ok := o.(grpc.StaticMethodCallOption); !ok {
			return false
		}
	}
	return true
}

// hedgedCall is one attempt of a lookup, which is also sent to a second server if the first is
// slow. The first definitive response wins, even if it is an error.
type hedgedCall struct {
	conn      *Conn
	method    string
	args      any
	reply     proto.Message // receives the first server's response
	replyType protoreflect.MessageType
	delay     time.Duration

	first, second route
	secondResult  struct { // valid once the hedge's goroutine has finished
		header metadata.MD
		reply  proto.Message
		err    error
	}
}

func (x *hedgedCall) run(ctx context.Context, opts []grpc.CallOption) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x.first.Stats, x.first.PreferNear = x.conn.stats, true
	done := make(chan struct{})
	timer := time.AfterFunc(x.delay, func() {
		defer close(done)
		if x.sendSecond(ctx); isDefinitive(x.secondResult.err) {
			cancel() // the first call is no longer needed
		}
	})
	header, err := x.conn.invokeOnce(ctx, &x.first, x.method, x.args, x.reply, opts)
	if timer.Stop() {
		return header, err
	}
	if isDefinitive(err) {
		cancel() // the second call is no longer needed
	}
	<-done
	if h := x.conn.config.Hooks.Hedge; h != nil && x.second.Server() != "" {
		x.conn.runCallback(ctx, h)
	}
	if isDefinitive(err) || !isDefinitive(x.secondResult.err) {
		return header, err
	}
	if x.secondResult.err == nil {
		proto.Reset(x.reply)
		proto.Merge(x.reply, x.secondResult.reply)
	}
	return x.secondResult.header, x.secondResult.err
}

// sendSecond sends the lookup to a second server, if there is one and the budget allows it.
func (x *hedgedCall) sendSecond(ctx context.Context) {
	c := x.conn
	x.secondResult.err = errNoOtherServer
	slow := x.first.Server()
	if slow == "" || ctx.Err() != nil {
		return // the first call is still waiting for a connection, or is done
	}
	c.stats.MarkUnhealthy(slow)
	if !c.hedgeBudget.tryHedge() {
		return
	}
	c.probe(slow)
	x.second.Stats, x.second.PreferNear, x.second.Avoid = c.stats, true, slow
	x.secondResult.reply = x.replyType.New().Interface()
	x.secondResult.header, x.secondResult.err = c.invokeOnce(ctx, &x.second, x.method, x.args, x.secondResult.reply, nil)
}

// isDefinitive reports whether a lookup succeeded, or failed because of the identity's state or the
// request itself. Another server would respond the same way.
func isDefinitive(err error) bool {
	if err == nil {
		return true
	}
	r, _, _ := apiv1.ReasonOf(err)
	switch r {
	case apiv1.ReasonNotPlaced, apiv1.ReasonUnsettled, apiv1.ReasonInvalidArgument:
		return true
	}
	return false
}

// observeLeader infers from the result of a leader-only call whether the server that received it is
// the leader.
func (c *Conn) observeLeader(at string, reply any, err error) {
	if a, ok := reply.(readResponse); err == nil && ok {
		c.stats.SetLeader(at, a.GetRead().GetForwardedBy() == "")
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason == apiv1.ReasonNoLeader || reason == "" && err != nil && status.Code(err) != codes.Canceled {
		c.stats.SetLeader(at, false)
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
	return !writesWithoutRequestID[method] || apiv1.Repeatable(args)
}

// invokeOnce sends a call to one server. If the call is slow, the server is probed. If the server
// is then unresponsive or not ready, and another server is ready, a call that can fail over is
// canceled with errNotReady.
func (c *Conn) invokeOnce(ctx context.Context, r *route, method string, args, reply any, opts []grpc.CallOption) (header metadata.MD, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begin := time.Now()
	w := &waitingCall{ctx: ctx}
	if !r.last && canFailOver(method, args) {
		w.failOver = cancel
	}
	probeTimer := time.AfterFunc(probeAfter, func() { c.watchCall(w, r) })
	defer probeTimer.Stop()
	err = c.cc.Invoke(c.withClusterID(r.Context(ctx)), method, args, reply, append([]grpc.CallOption{grpc.Header(&header)}, opts...)...)
	err = c.skipForeignCluster(r.Server(), r.WrapError(markInvalidRequest(args, err)))
	if r.PreferLeader {
		c.observeLeader(r.Server(), reply, err)
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason == "" && err != nil { // the error did not come from the server
		if at := r.Server(); w.failedOver.Load() {
			err = errNotReady
		} else if at != "" && maybeSent(err) && status.Code(err) == codes.DeadlineExceeded {
			err = status.Error(codes.DeadlineExceeded, at+" did not respond: "+status.Convert(err).Message())
		}
		return header, err
	}
	if !hedgedMethods[method] || !isDefinitive(err) {
		c.stats.ObserveResponse(r.Server(), false)
		return header, err
	}
	took := time.Duration(0)
	if err == nil && measuresLatency(reply) {
		took = max(1, time.Since(begin))
	}
	c.stats.ObserveLookup(r.Server(), took)
	return header, err
}
