package httproute

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// Shutdown ends the streams that this process relays to other members: upgraded connections, event
// streams that respond to a GET, and the requests of [Router.SubscriberHandler]. Call it after
// [lookupclient.Member.Leave], and before [net/http.Server.Shutdown], which ignores WebSockets.
// If the router has a Member, a server's Shutdown ends the other streams by itself.
//
// Streams may finish by themselves for half a second, or until the member's Linger has passed since
// Leave was called, but only until a second before the deadline of ctx. A WebSocket then gets close
// code 1012. Later streams end immediately, and other requests are still forwarded.
//
// Shutdown returns when no stream is left, or with the cause of ctx if that is done first.
func (r *Router) Shutdown(ctx context.Context) error {
	return r.drain(ctx, r.relayedStreams())
}

func (r *Router) drain(ctx context.Context, streams *streamSet) error {
	begin := time.Now()
	defer streams.end()
	poll := time.NewTicker(route.DrainPollInterval)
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
	if route.DeadlineIsNear(ctx) {
		return false
	}
	lingering := r.Member != nil && private.Of(r.Member).IsLingering()
	return lingering || time.Since(begin) < route.StreamGrace
}

// streamsMu guards Router.streams. A Router has no mutex of its own, because programs copy it.
var streamsMu sync.Mutex

func (r *Router) relayedStreams() *streamSet {
	streamsMu.Lock()
	defer streamsMu.Unlock()
	if r.streams == nil {
		r.streams = &streamSet{member: r.Member, open: map[stream]bool{}}
	}
	return r.streams
}

// serverStreams returns the set that ends when the server of req shuts down. It returns nil if only
// [Router.Shutdown] ends the forwarder's streams.
func (fw *forwarder) serverStreams(req *http.Request) *streamSet {
	server, ok := req.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok || fw.streams.member == nil {
		return nil
	}
	set, known := fw.streams.byServer.Load(server)
	if !known {
		set, known = fw.streams.byServer.LoadOrStore(server, &streamSet{open: map[stream]bool{}})
	}
	streams := set.(*streamSet)
	if !known {
		server.RegisterOnShutdown(func() { _ = fw.router.drain(context.Background(), streams) })
	}
	return streams
}

// stream is a relayed request or tunnel. End interrupts it, and does not block.
type stream interface{ End() }

// streamSet has the streams that a router relays.
type streamSet struct {
	// member is the member whose Leave waits for the streams. It is nil if the set is older than the
	// member, as in a process that stands by: such a process outlives its members.
	member   *lookupclient.Member
	byServer sync.Map // for each *http.Server, the *streamSet that its Shutdown waits for

	mu    sync.Mutex
	open  map[stream]bool
	ended bool
}

func (s *streamSet) add(f stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.member != nil && !s.open[f] {
		private.Of(s.member).AddRelayed(1)
	}
	s.open[f] = true
	if s.ended {
		f.End()
	}
}

func (s *streamSet) remove(f stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.member != nil && s.open[f] {
		private.Of(s.member).AddRelayed(-1)
	}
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
		f.End()
	}
}
