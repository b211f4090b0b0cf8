package link

import (
	"context"
	"fmt"
	"sync/atomic"
)

// This file limits the threads of a State that needs one for each call of the agent.

const (
	// threadsMax limits the running calls of a group. Each may need a connection to the database.
	threadsMax = 16
	// abandonedMax limits the calls of a group that a State was told to stop, and has not ended. Nothing
	// can end a thread that hangs.
	abandonedMax = 1024
)

// threadGroup has the calls that share those limits. So slow or hung calls starve no other group.
type threadGroup struct {
	callee    string        // the user's functions that the calls run
	turns     chan struct{} // a semaphore; nil if the caller has a limit of its own
	abandoned atomic.Int64
}

// newThreadGroups returns the group of each call that may run the user's code.
func newThreadGroups() map[string]*threadGroup {
	limited := func(callee string) *threadGroup {
		return &threadGroup{callee: callee, turns: make(chan struct{}, threadsMax)}
	}
	deadlines := limited("on_deadline's")
	return map[string]*threadGroup{
		OpDeadline: deadlines,
		OpVisit:    deadlines,
		OpAmend:    limited("the database's"),
		OpReceive:  limited("the messages'"),
		OpRun:      {callee: "the jobs'"}, // see jobs.RunningMax
	}
}

func (g *threadGroup) countAbandoned(delta int64) {
	if g != nil {
		g.abandoned.Add(delta)
	}
}

// awaitThread waits until the State may run one more call of a type. The caller must then call finish.
func (l *Link) awaitThread(ctx context.Context, op string) (finish func(), err error) {
	g := l.threads[op]
	if g == nil {
		return func() {}, nil
	}
	if hung := g.abandoned.Load(); hung >= abandonedMax {
		return nil, fmt.Errorf("%d threads of the State were told to stop, and still run: give %s own calls a timeout", hung, g.callee)
	}
	if g.turns == nil {
		return func() {}, nil
	}
	select {
	case g.turns <- struct{}{}:
		return func() { <-g.turns }, nil
	case <-l.ctx.Done():
		return nil, ErrClosed
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
