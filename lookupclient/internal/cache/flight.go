package cache

import (
	"context"
	"errors"
	"sync"

	"github.com/berth/berth/placement"
)

// FlightGroup deduplicates concurrent lookups of one identity. The first caller fetches the result,
// and later callers wait for it. The zero value is ready to use.
type FlightGroup[V any] struct {
	mu       sync.Mutex
	inFlight map[placement.Identity]*flight[V]
}

// flight is a lookup in flight. Its result may be read once done is closed.
type flight[V any] struct {
	done      chan struct{}
	result    V
	err       error
	abandoned bool // the fetching caller gave up, so err applies only to that caller
}

// ErrWaitCanceled is returned by [FlightGroup.Do] if its context is done while it waits for another
// caller's fetch.
var ErrWaitCanceled = errors.New("canceled while waiting for a lookup in flight")

// Do calls fetch, or waits for a fetch in flight. shared reports whether the result came from
// another caller's fetch, and may therefore predate this call. An error is shared only with callers
// that arrived before the fetch started, because an identity that was not placed then may have been
// placed since.
func (f *FlightGroup[V]) Do(ctx context.Context, id placement.Identity, fetch func() (V, error)) (result V, shared bool, err error) {
	for later := false; ; later = true {
		x, first := f.join(id)
		if first {
			defer f.end(id, x)
			x.result, x.err = fetch()
			x.abandoned = ctx.Err() != nil
			return x.result, false, x.err
		}
		select {
		case <-x.done:
		case <-ctx.Done():
			return result, false, ErrWaitCanceled
		}
		switch {
		case x.err == nil:
			return x.result, true, nil
		case later && !x.abandoned: // this fetch started after the call did
			return result, false, x.err
		}
	}
}

// join returns the flight for id. If first is true, the flight is new and the caller must fetch.
func (f *FlightGroup[V]) join(id placement.Identity) (x *flight[V], first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if x = f.inFlight[id]; x != nil {
		return x, false
	}
	x = &flight[V]{done: make(chan struct{}), err: errNoResult, abandoned: true}
	if f.inFlight == nil {
		f.inFlight = map[placement.Identity]*flight[V]{}
	}
	f.inFlight[id] = x
	return x, true
}

// errNoResult is the error of a flight whose fetch did not return, because a hook panicked or
// exited the goroutine.
var errNoResult = errors.New("the lookup did not return")

func (f *FlightGroup[V]) end(id placement.Identity, x *flight[V]) {
	defer close(x.done)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inFlight[id] == x {
		delete(f.inFlight, id)
	}
}

// Forget makes later lookups of id start a new fetch.
func (f *FlightGroup[V]) Forget(id placement.Identity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.inFlight, id)
}
