package agent

import (
	"context"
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
