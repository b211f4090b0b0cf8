package lookupclient

import (
	"context"
	"errors"
	"sync"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// flightGroup deduplicates concurrent lookups of one identity. The first caller fetches the result,
// and later callers wait for it.
type flightGroup struct {
	mu       sync.Mutex
	inFlight map[placement.Identity]*flight
}

// flight is a lookup in flight. Its result may be read once done is closed.
type flight struct {
	done      chan struct{}
	result    Placement
	err       error
	abandoned bool // the fetching caller gave up, so err applies only to that caller
}

// do calls fetch, or waits for a fetch in flight. A shared result may predate the call, so it is
// marked as cached. An error is shared only with callers that arrived before the fetch started,
// because an identity that was not placed then may have been placed since.
func (f *flightGroup) do(ctx context.Context, id placement.Identity, fetch func() (Placement, error)) (Placement, error) {
	for later := false; ; later = true {
		x, first := f.join(id)
		if first {
			defer f.end(id, x)
			x.result, x.err = fetch()
			x.abandoned = ctx.Err() != nil
			return x.result, x.err
		}
		select {
		case <-x.done:
		case <-ctx.Done():
			return Placement{}, (&Error{Reason: apiv1.ReasonUnreachable, Message: ctx.Err().Error()}).withContextErr(ctx)
		}
		switch {
		case x.err == nil:
			return x.result.asCached(), nil
		case later && !x.abandoned: // this fetch started after the call did
			return Placement{}, x.err
		}
	}
}

// join returns the flight for id. If first is true, the flight is new and the caller must fetch.
func (f *flightGroup) join(id placement.Identity) (x *flight, first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x = f.inFlight[id]; x != nil {
		return x, false
	}
	x = &flight{done: make(chan struct{}), err: errNoResult, abandoned: true}
	f.inFlight[id] = x
	return x, true
}

// errNoResult is the error of a flight whose fetch did not return, because a hook panicked or
// exited the goroutine.
var errNoResult = errors.New("the lookup did not return")

func (f *flightGroup) end(id placement.Identity, x *flight) {
	defer close(x.done)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inFlight[id] == x {
		delete(f.inFlight, id)
	}
}

// forget makes later lookups of id start a new fetch.
func (f *flightGroup) forget(id placement.Identity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.inFlight, id)
}

// asCached marks p as a result that was not read for this call.
func (p Placement) asCached() Placement {
	p.Level, p.Age, p.Cached = Stale, -1, true
	return p
}
