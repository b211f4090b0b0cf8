package lookupclient

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

const (
	// hedgeLatencyFactor times the latency of the nearest server is the minimum hedging delay.
	hedgeLatencyFactor = 4
	// One in hedgeEvery lookups may be hedged, plus a burst of hedgeBurst.
	hedgeEvery, hedgeBurst = 10, 10
	// A server counts as silent once this many lookups have stalled since it last served one.
	silentStalls = hedgeBurst / 2
)

// hedgeBudget limits how many lookups are hedged, so that hedging does not overload a cluster that
// is already slow. A hedge is refunded if the first server is silent and the second one is quick.
// All calls that wait for a silent server can therefore leave it, one after the other.
type hedgeBudget struct {
	refunds chan struct{} // unbuffered: hands a refund to a waiting call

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

// await is like tryHedge, but waits for a refund until stop is closed.
func (h *hedgeBudget) await(stop <-chan struct{}) bool {
	if h.tryHedge() {
		return true
	}
	select {
	case <-h.refunds:
		return true
	case <-stop:
		return false
	}
}

// refund allows one more hedge.
func (h *hedgeBudget) refund() {
	select {
	case h.refunds <- struct{}{}:
	default:
		h.mu.Lock()
		defer h.mu.Unlock()
		h.spent = max(0, h.spent-hedgeEvery)
	}
}

// hedgeDelay returns how long a lookup waits for one server before it is also sent to another.
func (c *Conn) hedgeDelay() time.Duration {
	return max(c.config.HedgeAfter, hedgeLatencyFactor*c.cluster.Servers.MinLatency())
}

// onlyStaticOptions reports whether opts has only options that are safe to use with hedging and
// pipelining. Other options may write results back to the caller.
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
//
// A Place that looks up first is hedged with a plain lookup, which wins only if it succeeds.
type hedgedCall struct {
	conn      *Conn
	rpc       call          // a copy, so that the caller's can stay on the stack
	reply     proto.Message // rpc.reply, which receives the first server's response
	replyType protoreflect.MessageType

	first        *balancer.Route
	firstDone    chan struct{} // closed when the first call has returned
	second       balancer.Route
	secondResult struct { // valid once the hedge's goroutine has finished
		header metadata.MD
		reply  proto.Message
		err    error
	}
}

func (x *hedgedCall) run(ctx context.Context) (metadata.MD, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	x.firstDone = make(chan struct{})
	timer := time.AfterFunc(x.conn.hedgeDelay()-x.rpc.first.elapsed(), func() {
		defer close(done)
		x.sendSecond(ctx)
		if isDefinitive(x.secondResult.err) {
			cancel() // the first call is no longer needed
		}
	})
	header, err := x.conn.invokeOnce(ctx, &x.rpc, x.first)
	if timer.Stop() {
		return header, err
	}
	close(x.firstDone)
	if isDefinitive(err) {
		cancel() // the second call is no longer needed
	}
	<-done
	if h := x.conn.config.Hooks.Hedge; h != nil && x.second.Server() != "" {
		h()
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
	x.secondResult.err = balancer.ErrNoOtherServer
	slow := x.first.Server()
	if slow == "" || ctx.Err() != nil {
		return // the first call is still waiting for a connection, or is done
	}
	if place, ok := x.rpc.args.(*apiv1.PlaceRequest); ok {
		x.lookUpInstead(ctx, place, slow)
		return
	}
	c.cluster.Servers.MarkUnhealthy(slow)
	if !c.hedgeBudget.await(x.firstDone) {
		return
	}
	defer x.maybeRefund(slow, time.Now())
	c.cluster.Prober.Probe(slow)
	x.second = balancer.Route{Servers: c.cluster.Servers, PreferNear: true, Avoid: slow}
	x.secondResult.reply = x.replyType.New().Interface()
	hedge := &call{method: x.rpc.method, args: x.rpc.args, reply: x.secondResult.reply, last: x.rpc.last}
	x.secondResult.header, x.secondResult.err = c.invokeOnce(ctx, hedge, &x.second)
}

// maybeRefund refunds a hedge that was sent at begin, if it has won quickly against a silent server.
func (x *hedgedCall) maybeRefund(slow string, begin time.Time) {
	c := x.conn
	if isDefinitive(x.secondResult.err) && time.Since(begin) < c.hedgeDelay() && c.cluster.Servers.Stalls(slow) >= silentStalls {
		c.hedgeBudget.refund()
	}
}

// lookUpInstead hedges a Place. The first server is not suspected, because it may be waiting for a
// slow activation.
func (x *hedgedCall) lookUpInstead(ctx context.Context, place *apiv1.PlaceRequest, slow string) {
	c := x.conn
	// No other server can name the owner of a new identity sooner than a leader that keeps responding.
	if x.first.PreferLeader && !c.placeStreak.awaitPause(c.hedgeDelay(), x.firstDone) {
		return
	}
	if !c.hedgeBudget.await(x.firstDone) {
		return
	}
	defer x.maybeRefund(slow, time.Now())
	x.second = balancer.Route{Servers: c.cluster.Servers, PreferNear: true, Avoid: slow}
	req, found := &apiv1.LookupRequest{Kind: place.Kind, Key: place.Key}, &apiv1.LookupResponse{}
	lookup := &call{method: apiv1.Placements_Lookup_FullMethodName, args: req, reply: found, last: x.rpc.last}
	header, err := c.invokeOnce(ctx, lookup, &x.second)
	if err != nil {
		return
	}
	c.cluster.Servers.MarkUnhealthy(slow) // it should have responded by now
	c.cluster.Prober.Probe(slow)
	x.secondResult.header, x.secondResult.err = header, nil
	x.secondResult.reply = &apiv1.PlaceResponse{Placement: found.Placement, Read: found.Read}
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
