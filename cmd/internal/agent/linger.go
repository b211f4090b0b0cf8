package agent

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// linger is the first part of a shutdown, in which keys and forwarded connections finish by
// themselves.
type linger struct {
	limit time.Duration
	ctx   context.Context // done once the agent no longer waits for them
	end   context.CancelFunc
	ended atomic.Pointer[time.Time]
	ports []lingerPort // only the goroutine of Agent.Run uses it
}

type lingerPort struct {
	server   *http.Server
	listener *limitListener
}

func newLinger(limit time.Duration) *linger {
	g := &linger{limit: limit}
	g.ctx, g.end = context.WithCancel(context.Background())
	context.AfterFunc(g.ctx, func() { g.ended.Store(new(time.Now())) })
	return g
}

// leaveStart returns the time from which --leave-timeout counts: the end of the linger, which is
// the signal if there is no --linger. Before that, it returns the current time.
func (g *linger) leaveStart() time.Time {
	if ended := g.ended.Load(); ended != nil {
		return *ended
	}
	return time.Now()
}

// EndLinger makes a shutdown stop waiting for keys and connections. It does not block.
func (a *Agent) EndLinger() { a.linger.end() }

// begin starts the countdown.
func (g *linger) begin() { time.AfterFunc(g.limit, g.end) }

// track adds a server whose connections awaitConnections waits for.
func (g *linger) track(server *http.Server, l *limitListener) {
	g.ports = append(g.ports, lingerPort{server, l})
}

// awaitConnections accepts no more connections, and waits until the open ones have closed or the
// linger has ended. An agent that owns no key may still carry the sockets of other agents' keys.
func (g *linger) awaitConnections() {
	var waiting sync.WaitGroup
	for _, port := range g.ports {
		waiting.Go(func() {
			_ = port.server.Shutdown(g.ctx) // fails only if the linger has ended, and ignores WebSockets
			for port.listener.open.Load() > 0 && g.ctx.Err() == nil {
				select {
				case <-port.listener.emptied:
				case <-g.ctx.Done():
				}
			}
		})
	}
	waiting.Wait()
}
