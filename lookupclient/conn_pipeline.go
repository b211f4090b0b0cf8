package lookupclient

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
	"github.com/berth/berth/lookupclient/internal/pipeline"
)

// A pipeline is a long-lived stream to one server, which carries many calls at a lower cost than unary calls.
// The first attempt of a lookup, placement, removal or lock operation goes on a pipeline if one is open. If
// that attempt succeeds quickly, or finds no placement, the call ends without entering the retry loop.
// Otherwise the retry loop adopts it as its first attempt, and adds hedging and health probes. Retries and
// hedges are unary calls.

// quickWait is how long a pipelined call is awaited before the retry loop adopts it.
const quickWait = 100 * time.Millisecond

// streakWait replaces quickWait while the leader keeps placing the client's other identities.
const streakWait = 250 * time.Millisecond

// firstAttempt tells the retry loop how the first attempt of a call has started, or should start.
// The zero value stands for an ordinary unary call.
type firstAttempt struct {
	call    *pipeline.Call // if not nil, the attempt is in flight
	started time.Time
	explore bool // the lookup should measure the latency of another server
}

// startPipelined starts a call on a pipeline, if that is possible.
func (c *Conn) startPipelined(ctx context.Context, now, deadline time.Time, rpc *call) firstAttempt {
	method, args, reply, opts := rpc.method, rpc.args, rpc.reply, rpc.opts
	if !pipeline.Carries(method, args, reply) || !onlyStaticOptions(opts) || ctx.Err() != nil || !now.Before(deadline) {
		return firstAttempt{}
	}
	// A pipeline has no headers for one call: neither the caller's metadata nor a trace context.
	md, _ := metadata.FromOutgoingContext(ctx)
	needsHeaders := len(md) > 0 || (c.tracing != nil && trace.SpanFromContext(ctx).IsRecording())
	if needsHeaders {
		return firstAttempt{}
	}
	first, address := firstAttempt{started: now}, ""
	if c.prefersNear(method, args) {
		address, first.explore = c.cluster.Servers.LookupServer(now)
	} else {
		address = c.cluster.Servers.Leader()
	}
	if address == "" || balancer.IsSpare(address) { // a pipeline would outlast the spare
		return first
	}
	timeout := deadline.Sub(now)
	wait := min(c.quickWaitOf(rpc), timeout)
	first.call = c.pipelines.Start(ctx, address, args, pipeline.Options{Timeout: timeout, SlowAt: now.Add(wait), Scratch: rpc.scratch})
	return first
}

// quickWaitOf returns quickWait, or less if the call may be hedged sooner.
func (c *Conn) quickWaitOf(rpc *call) time.Duration {
	if c.mayHedge(rpc.method, rpc.args) {
		return min(quickWait, c.config.HedgeAfter)
	}
	return quickWait
}

// awaitPipelined waits briefly for the first attempt, if it is on a pipeline. If that does not end the
// call, the retry loop takes over.
func (c *Conn) awaitPipelined(rpc *call, deadline time.Time) (ended bool, err error) {
	if rpc.first.call == nil {
		return false, nil
	}
	if c.succeedsQuickly(rpc) {
		return true, nil
	}
	for c.extendInStreak(rpc, deadline) {
		if c.succeedsQuickly(rpc) {
			return true, nil
		}
	}
	if result := rpc.first.call.NotPlaced(); result != nil {
		return true, c.endNotPlaced(rpc, result)
	}
	return false, nil
}

// extendInStreak gives a slow placement more time on its pipeline, and reports whether it has done so. While
// the leader keeps placing the client's other new identities (see [placeStreak]), the leader is only busy.
// The retry loop would then neither hedge the call nor try another server, and its timers and contexts would
// only add work to a process that is already behind.
func (c *Conn) extendInStreak(rpc *call, deadline time.Time) bool {
	first := rpc.first
	if !looksUpFirst(rpc.args) || first.call.Server() != c.cluster.Servers.Leader() {
		return false
	}
	slowAt := c.placeStreak.pausesAt(c.quickWaitOf(rpc))
	hasPaused := !slowAt.After(time.Now())
	if hasPaused || slowAt.After(deadline) || slowAt.Sub(first.started) > streakWait {
		return false
	}
	return first.call.Extend(slowAt)
}

// endNotPlaced ends a lookup with the error that the retry loop would return. That result is common,
// and the loop would cost several times as much as the lookup.
func (c *Conn) endNotPlaced(rpc *call, result *apiv1.Error) error {
	if c.mayHedge(rpc.method, rpc.args) {
		c.hedgeBudget.countLookup()
	}
	c.cluster.Servers.ObserveLookup(rpc.first.call.Server(), 0)
	rpc.first.call.Release()

	const reason = apiv1.ReasonNotPlaced
	return &Error{
		Reason: reason, Message: result.Message, Metadata: result.Metadata, Attempts: 1, LastReason: reason,
		err: apiv1.Status(reason, result.Message, result.Metadata, 0).Err(),
	}
}

// succeedsQuickly waits briefly for a pipelined call. If the call succeeds, it fills in reply.
func (c *Conn) succeedsQuickly(rpc *call) bool {
	first, method, args, reply := rpc.first, rpc.method, rpc.args, rpc.reply
	if !first.call.Poll(reply) {
		return false
	}
	server, read := first.call.Server(), reply.(readResponse).GetRead()
	if c.mayHedge(method, args) {
		c.hedgeBudget.countLookup()
	}
	if first.call.Alone() && measuresLatency(reply) {
		c.cluster.Servers.ObserveLookup(server, max(1, time.Since(first.started)))
	}
	if !rpcinfo.Of(method).Hedged && !servedByLeader(read) {
		c.cluster.Servers.SetLeader(server, false)
	}
	first.call.Release()
	return true
}

// await waits for the attempt in flight. It returns false if there is none, or if no server has
// started it. The caller then makes a unary call.
func (f firstAttempt) await(ctx context.Context, r *balancer.Route, reply any) (started bool, err error) {
	if f.call == nil {
		return false, nil
	}
	if err = f.call.Wait(ctx, reply); err != pipeline.ErrDeclined {
		return true, err
	}
	r.NotSent()
	return false, nil
}

// elapsed returns how long the attempt has been in flight.
func (f firstAttempt) elapsed() time.Duration {
	if f.call == nil {
		return 0
	}
	return time.Since(f.started)
}

// openPipeline opens a stream to a server of this client's cluster.
func (c *Conn) openPipeline(ctx context.Context, address string) (pipeline.Transport, *apiv1.ResultBatch, error) {
	stream, err := apiv1.NewPipelineClient(c.cluster.Conn).Exchange(c.cluster.ID.Attach(balancer.Only(address).Context(ctx)))
	if err != nil {
		return nil, nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, nil, err
	}
	if own, err := c.cluster.ID.CheckStream(stream); !own {
		return nil, nil, errors.Join(errors.New("the server does not belong to the cluster"), err)
	}
	return stream, first, nil
}

// observeResults does once for a message what a unary call does for each response.
func (c *Conn) observeResults(address string, batch *apiv1.ResultBatch) {
	if batch.Read.GetLevel() == apiv1.Level_LEASED {
		c.cluster.Servers.ObserveLookup(address, 0)
	} else {
		c.cluster.Servers.ObserveResponse(address)
	}
	if batch.Read != nil {
		c.observeIndex(batch)
	} else {
		for _, r := range batch.Results {
			for _, response := range [...]readResponse{r.Lookup, r.Place, r.AcquireLock, r.ReleaseLock} {
				if response.GetRead() != nil {
					c.observeIndex(response)
				}
			}
		}
	}
	c.cluster.Endpoints.MaybeRefresh()
	c.cluster.Prober.ProbeUnhealthy()
}
