package lookupclient

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// unbatchedMax is how many calls may be in flight before further lookups are batched.
	unbatchedMax = 2
	// batchDelay is the longest that a lookup waits for its batch to be sent.
	batchDelay = 500 * time.Microsecond
	// batchTimeoutMin is the minimum timeout of a batch, unless half of Config.Timeout is shorter.
	// If a batch times out, its lookups are retried individually. A lookup with less than twice the
	// batch timeout left is not batched.
	batchTimeoutMin = 2 * hedgeAfterDefault
	// batchTimeoutFactorMax limits how far the timeout grows above its minimum when responses are
	// slow, as they are when a server must contact its peers first.
	batchTimeoutFactorMax = 8
)

// lookupBatcher combines concurrent lookups into one BatchLookup call, because the per-call
// overhead dominates the cost of a lookup on both client and server. A pending batch is sent when a
// call in flight returns, when the batch is full, or after batchDelay, so a slow call does not hold
// up other lookups.
type lookupBatcher struct {
	conn    *Conn
	timeout atomic.Int64 // adaptive timeout for the next batch, as a time.Duration; 0 at first

	mu        sync.Mutex
	inFlight  int          // calls in flight, batched or not
	pending   *lookupBatch // the batch being filled; nil if no lookup is waiting
	skipDelay bool         // the last batch had one lookup and no other arrived: send the next immediately
}

// lookupBatch is one call that carries several lookups. Its response may be read once done is
// closed.
type lookupBatch struct {
	trace     trace.SpanContext // from the first lookup, which decides whether the batch is sampled
	request   *apiv1.BatchLookupRequest
	response  *apiv1.BatchLookupResponse // has no results if the call failed
	done      chan struct{}
	timer     *time.Timer
	callbacks []func()    // hook and logger calls deferred by runCallback
	notified  atomic.Bool // a waiter has taken on running the callbacks
}

// eligible reports whether a lookup can be batched. It must use the default read options, have no
// metadata, call options or recording span of its own, and have enough time left.
func (b *lookupBatcher) eligible(ctx context.Context, req *apiv1.LookupRequest, opts []grpc.CallOption) bool {
	usual := (req.Level == apiv1.Level_UNSPECIFIED || req.Level == apiv1.Level_LEASED) && !req.Explain && req.MinIndex == 0 && req.MaxStaleness == nil
	if !usual || !onlyStaticOptions(opts) || (placement.Identity{Kind: req.Kind, Key: req.Key}).Validate() != nil {
		return false
	}
	if _, more := metadata.FromOutgoingContext(ctx); more || b.conn.tracing != nil && trace.SpanFromContext(ctx).IsRecording() {
		return false
	}
	at, limited := ctx.Deadline()
	return !limited || time.Until(at) >= 2*max(batchTimeoutMin, time.Duration(b.timeout.Load()))
}

// lookup serves a lookup with sendUnbatched if few calls are in flight, and otherwise as part of a
// batch. If the batch returns no placement, lookup falls back to sendUnbatched: an identity that is
// not settled must be checked with the leader or waited for.
func (b *lookupBatcher) lookup(ctx context.Context, req *apiv1.LookupRequest, reply *apiv1.LookupResponse, sendUnbatched func(context.Context) error) error {
	x, index := b.enqueue(ctx, req)
	if x == nil {
		defer b.onCallDone()
		return sendUnbatched(ctx)
	}
	begin := time.Now()
	select {
	case <-x.done:
		x.runCallbacks()
		if results := x.response.Results; index < len(results) && results[index].Placement != nil {
			reply.Placement, reply.Read = results[index].Placement, x.response.Read
			return nil
		}
	case <-ctx.Done(): // sendUnbatched returns the error
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, begin.Add(b.conn.config.Timeout))
		defer cancel()
	}
	return sendUnbatched(ctx)
}

// enqueue adds a lookup to the pending batch, and returns the batch and the lookup's index in it.
// It returns nil if the lookup should be sent unbatched; the lookup then counts as a call in
// flight.
func (b *lookupBatcher) enqueue(ctx context.Context, req *apiv1.LookupRequest) (x *lookupBatch, index int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending == nil {
		if b.inFlight < unbatchedMax {
			b.inFlight++
			return nil, 0
		}
		next := &lookupBatch{
			trace:   trace.SpanContextFromContext(ctx),
			request: &apiv1.BatchLookupRequest{SettledOnly: true}, response: &apiv1.BatchLookupResponse{}, done: make(chan struct{}),
		}
		next.timer = time.AfterFunc(batchDelay, func() { b.onDelayExpired(next) })
		b.pending = next
	}
	x = b.pending
	index = len(x.request.Identities)
	x.request.Identities = append(x.request.Identities, &apiv1.Identity{Kind: req.Kind, Key: req.Key})
	if index+1 == BatchMax || b.skipDelay {
		b.sendPending()
	}
	return x, index
}

// sendPending sends the pending batch. The caller holds mu.
func (b *lookupBatcher) sendPending() {
	x := b.pending
	b.pending, b.skipDelay = nil, false
	b.inFlight++
	x.timer.Stop()
	go b.call(x)
}

// onDelayExpired sends x if it is still pending.
func (b *lookupBatcher) onDelayExpired(x *lookupBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending == x {
		b.sendPending()
	}
}

// onCallDone records that a call has finished, and sends the pending batch if there is room.
func (b *lookupBatcher) onCallDone() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	if b.pending != nil && b.inFlight < unbatchedMax {
		b.sendPending()
	}
}

func (b *lookupBatcher) call(x *lookupBatch) {
	defer b.onCallDone()
	defer close(x.done)
	defer b.updateSkipDelay(x)
	has, least := b.timeouts()
	ctx, cancel := context.WithTimeout(trace.ContextWithSpanContext(context.WithValue(b.conn.ctx, batchKey{}, x), x.trace), has)
	defer cancel()
	begin := time.Now()
	err := b.conn.invoke(ctx, apiv1.Placements_BatchLookup_FullMethodName, x.request, x.response)
	if err != nil {
		x.response = &apiv1.BatchLookupResponse{}
	}
	next := has
	switch took := time.Since(begin); {
	case took >= has:
		next = min(2*has, batchTimeoutFactorMax*least)
	case took < has/4:
		next = has / 2
	}
	b.timeout.Store(int64(next))
}

// timeouts returns the timeout for the next batch and its lower bound, which is long enough to try
// two servers. Both are at most half of Config.Timeout, which leaves a waiter time to retry
// unbatched.
func (b *lookupBatcher) timeouts() (has, least time.Duration) {
	least = max(batchTimeoutMin, 2*b.conn.hedgeDelay())
	half := b.conn.config.Timeout / 2
	return min(max(least, time.Duration(b.timeout.Load())), half), min(least, half)
}

// updateSkipDelay records whether x held a single lookup and no other arrived while it was in
// flight.
func (b *lookupBatcher) updateSkipDelay(x *lookupBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.skipDelay = b.pending == nil && len(x.request.Identities) == 1
}

type batchKey struct{}

// runCallback runs a function that calls a hook or the Logger. Such functions must run on an
// application goroutine, so that the application can recover from a panic, and so that none runs
// after its calls have returned. For a batch, the function is therefore deferred to one of the
// batch's waiters. If all waiters have left, it never runs.
func (c *Conn) runCallback(ctx context.Context, callback func()) {
	if x, ok := ctx.Value(batchKey{}).(*lookupBatch); ok {
		x.callbacks = append(x.callbacks, callback)
		return
	}
	callback()
}

// runCallbacks runs the deferred callbacks of a finished batch. Only the first call has an effect.
func (x *lookupBatch) runCallbacks() {
	if x.notified.Swap(true) {
		return
	}
	for _, callback := range x.callbacks {
		callback()
	}
}

// measuresLatency reports whether a response's round-trip time is a valid latency sample: the
// server answered locally, and the request was small.
func measuresLatency(reply any) bool {
	if x, ok := reply.(*apiv1.BatchLookupResponse); ok && len(x.Results) > latencySampleResultsMax {
		return false
	}
	a, ok := reply.(readResponse)
	return ok && a.GetRead().GetLevel() == apiv1.Level_LEASED
}

// latencySampleResultsMax is the largest batch that yields a latency sample. A server needs about
// 0.1 ms for a batch of this size.
const latencySampleResultsMax = 100
