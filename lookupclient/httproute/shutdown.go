package httproute

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

const (
	shutdownPollInterval = 20 * time.Millisecond
	// shutdownMargin is how long before its deadline Shutdown ends the streams.
	shutdownMargin = time.Second
)

// Shutdown ends the streams that this process relays to other members: upgraded connections, event
// streams that respond to a GET, and the requests of [Router.SubscriberHandler]. Call it after
// [lookupclient.Member.Leave], and before [net/http.Server.Shutdown], which would wait for the event
// streams and ignore the WebSockets.
//
// Streams may finish by themselves for half a second, or until the member's Linger has passed since
// Leave was called, but only until a second before the deadline of ctx. A WebSocket then gets close
// code 1012. Later streams end immediately, and other requests are still forwarded.
//
// Shutdown returns when no stream is left, or with the cause of ctx if that is done first.
func (r *Router) Shutdown(ctx context.Context) error {
	streams, begin := r.relayedStreams(), time.Now()
	defer streams.end()
	poll := time.NewTicker(shutdownPollInterval)
	defer poll.Stop()
	for !streams.isEmpty() {
		if !r.streamsMayContinue(ctx, begin) {
			streams.end()
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (r *Router) streamsMayContinue(ctx context.Context, begin time.Time) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < shutdownMargin {
		return false
	}
	lingering := r.Member != nil && route.HostOf(r.Member).IsLingering()
	return lingering || time.Since(begin) < route.StreamGrace
}

// streamsMu guards Router.streams. A Router has no mutex of its own, because programs copy it.
var streamsMu sync.Mutex

func (r *Router) relayedStreams() *streamSet {
	streamsMu.Lock()
	defer streamsMu.Unlock()
	if r.streams == nil {
		r.streams = &streamSet{open: map[*forwarding]bool{}}
	}
	return r.streams
}

// streamSet has the streams that a router relays.
type streamSet struct {
	mu    sync.Mutex
	open  map[*forwarding]bool
	ended bool
}

func (s *streamSet) add(f *forwarding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[f] = true
	if s.ended {
		f.endStream()
	}
}

func (s *streamSet) remove(f *forwarding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, f)
}

func (s *streamSet) isEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open) == 0
}

// end ends the open streams, and those that are added later.
func (s *streamSet) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	for f := range s.open {
		f.endStream()
	}
}
