package link

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// This file limits the agent's calls to a State that runs each call in a thread, as Python's synchronous
// State does.

const (
	// threadsMax limits the running calls of a group, because each may need its own connection to the
	// database.
	threadsMax = 16
	// keyThreadsMax limits those calls for one key. They wait for each other anyway, so a key that is blocked
	// would otherwise take all threads.
	keyThreadsMax = 4
	// abandonedMax limits the calls of a group that the State was told to stop, but that are still running.
	// Nothing can end a thread that hangs, so without a limit each retry would add another thread.
	abandonedMax = 1024
)

// threadGroup counts the calls that share those limits. Each type of work has its own group, so that slow
// jobs, for example, do not keep messages from being received.
type threadGroup struct {
	callee    string        // for errors: the user's functions that the calls run
	slots     chan struct{} // a semaphore of threadsMax; nil if the caller limits the calls itself
	abandoned atomic.Int64

	mu     sync.Mutex
	shares map[string]*keyShare // of the keys that have calls
}

// keyShare limits the calls of a group for one key.
type keyShare struct {
	slots chan struct{} // a semaphore of keyThreadsMax
	calls int           // that run or wait; guarded by the group's mutex
}

// newThreadGroups returns the group for each op that may run the user's code.
func newThreadGroups() map[string]*threadGroup {
	limited := func(callee string) *threadGroup {
		return &threadGroup{callee: callee, slots: make(chan struct{}, threadsMax), shares: map[string]*keyShare{}}
	}
	deadlines := limited("on_deadline's")
	return map[string]*threadGroup{
		OpDeadline: deadlines,
		OpVisit:    deadlines,
		OpAmend:    limited("the database's"),
		OpReceive:  limited("the messages'"),
		OpRun:      {callee: "the jobs'"}, // see jobrow.RunningMax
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
	if g.slots == nil {
		return func() {}, nil
	}
	return l.awaitSlot(ctx, g.slots)
}

// awaitThreadForKey is awaitThread for a call of which one key may get many at once.
func (l *Link) awaitThreadForKey(ctx context.Context, op, key string) (finish func(), err error) {
	g := l.threads[op]
	if g == nil || g.slots == nil {
		return l.awaitThread(ctx, op)
	}
	share := g.countCalls(key, 1)
	freeSlot, err := l.awaitSlot(ctx, share.slots)
	if err != nil {
		g.countCalls(key, -1)
		return nil, err
	}
	leaveShare := func() {
		freeSlot()
		g.countCalls(key, -1)
	}
	freeThread, err := l.awaitThread(ctx, op)
	if err != nil {
		leaveShare()
		return nil, err
	}
	return func() {
		freeThread()
		leaveShare()
	}, nil
}

// countCalls adds delta to the calls for a key, and returns the key's share.
func (g *threadGroup) countCalls(key string, delta int) *keyShare {
	g.mu.Lock()
	defer g.mu.Unlock()
	share := g.shares[key]
	if share == nil {
		share = &keyShare{slots: make(chan struct{}, keyThreadsMax)}
		g.shares[key] = share
	}
	if share.calls += delta; share.calls == 0 {
		delete(g.shares, key)
	}
	return share
}

// awaitSlot takes a place in a semaphore.
func (l *Link) awaitSlot(ctx context.Context, slots chan struct{}) (finish func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-l.ctx.Done():
		return nil, ErrClosed
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
