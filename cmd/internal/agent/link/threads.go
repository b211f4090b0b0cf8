package link

import (
	"context"
	"fmt"
	"sync/atomic"
)

// This file limits the agent's calls to a State that runs each call in a thread, as Python's synchronous
// State does.

const (
	// threadsMax limits the running calls of a group, because each may need its own connection to the
	// database.
	threadsMax = 16
	// abandonedMax limits the calls of a group that the State was told to stop, but that are still running.
	// Nothing can end a thread that hangs, so without a limit each retry would add another thread.
	abandonedMax = 1024
)

// threadGroup counts the calls that share those limits. Each type of work has its own group, so that slow
// jobs, for example, do not keep messages from being received.
type threadGroup struct {
	callee    string        // for errors: the user's functions that the calls run
	turns     chan struct{} // a semaphore of threadsMax; nil if the caller limits the calls itself
	abandoned atomic.Int64
}

// newThreadGroups returns the group for each op that may run the user's code.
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

// countAbandoned adds delta to the number of abandoned calls. g is nil for a call that needs no thread.
func (g *threadGroup) countAbandoned(delta int64) {
	if g != nil {
		g.abandoned.Add(delta)
	}
}

// awaitThread waits until the State may run one more call with that op. Unless it returns an error, the
// caller must call finish after the call.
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
