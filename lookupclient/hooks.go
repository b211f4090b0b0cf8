package lookupclient

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/cache"
)

// Hooks are callbacks for collecting client metrics. Each may be nil. They run concurrently on the
// callers' goroutines, and must be fast.
type Hooks struct {
	// Lookup is called for each identity passed to Lookup, LookupAt or LookupAll, with the result
	// and the duration of the call. p.Cached and p.Level show where the result came from.
	Lookup func(p Placement, err error, took time.Duration)
	// Place is called for each identity passed to Place or PlaceAll. created reports whether the
	// call made the placement.
	Place func(p Placement, created bool, err error, took time.Duration)
	// Call is called when a unary call to the cluster finishes. One Client method can make several
	// calls, or none on a cache hit.
	Call func(Call)
	// Retry is called with the reason for a retry, before the backoff.
	Retry func(why apiv1.Reason)
	// Gone is called when the function passed to Reach returns [ErrGone] for placement p.
	Gone func(p Placement)
	// Hedge is called when a lookup was also sent to a second server.
	Hedge func()
	// Invalidate is called once for each placement that leaves the cache, after it has left. It may
	// run on the goroutine of the cache's watch, and then delays later invalidations, so it must
	// not call [Client.Close]. It is not called for the entries of a client that is closed.
	Invalidate func(p Placement, why Invalidation)
}

// Invalidation is the reason why a placement left the cache. It is suitable as a metric's label.
type Invalidation string

// The reasons for an invalidation.
const (
	// InvalidationEnded means that the placement or its member has ended, or that the owner was
	// asked to stop.
	InvalidationEnded = Invalidation(cache.Ended)
	// InvalidationForgotten means that [Client.Forget] was called, also by Reach, Remove or Move.
	InvalidationForgotten = Invalidation(cache.Forgotten)
	// InvalidationEvicted means that the cache needed the space. The placement may still exist.
	InvalidationEvicted = Invalidation(cache.Evicted)
	// InvalidationReset means that the watch missed events, so the whole cache was discarded.
	InvalidationReset = Invalidation(cache.Cleared)
)

// Call describes a finished call to the cluster.
type Call struct {
	// Method is the full gRPC method name, such as /berth.v1.Placements/Lookup.
	Method string
	// Attempts is the number of attempts, including the first. A hedged lookup counts as one.
	Attempts int
	// Err is the error returned to the caller, or nil.
	Err error
	// Took is the total duration of the call, including backoff.
	Took time.Duration
}
