package lookupclient

import (
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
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
}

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
