// Package sharedcall lets the requests that queue behind a call share the next one. The number of
// calls then depends on how fast their receiver is, and not on how many requests wait.
//
// The client uses it for the lookups of last known owners, and package sqlstate for group commit.
package sharedcall

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"
)

// Queue collects requests until its Serializer is free. A request never waits for others to arrive.
// An idle Queue has no goroutine. It is safe for concurrent use.
type Queue[In, Out any] struct {
	// Call returns one result for each request, or an error for all. Its context has no values of the
	// callers, and ends when the contexts of all of them have ended.
	Call func(ctx context.Context, requests []In) ([]Out, error)
	// SizeMax limits the requests of one call.
	SizeMax int
	// Serializer must not be nil.
	Serializer *Serializer

	mu        sync.Mutex
	waiting   []*request[In, Out] // unless it is empty, serve is scheduled
	isBypass  bool                // a call of Bypass has not finished
	wasShared bool                // the last call had several requests, so the next probably has too
}

type request[In, Out any] struct {
	ctx  context.Context
	in   In
	done chan struct{} // closed once out and err are set
	out  Out
	err  error
}

// Do returns the result for in, from a call that began after Do was called. If ctx is done first, Do
// returns its error, and the call may still include in.
func (q *Queue[In, Out]) Do(ctx context.Context, in In) (out Out, err error) {
	r := &request[In, Out]{ctx: ctx, in: in, done: make(chan struct{})}
	q.mu.Lock()
	q.waiting = append(q.waiting, r)
	if len(q.waiting) == 1 {
		q.Serializer.schedule(q.serve)
	}
	q.mu.Unlock()

	select {
	case <-r.done:
		return r.out, r.err
	case <-ctx.Done():
		return out, ctx.Err()
	}
}

// Bypass lets the caller make its own call, if it would probably not share one. Later
// requests queue behind that call until finish is called. Only one bypass is in flight at a time,
// even if it stalls.
func (q *Queue[In, Out]) Bypass() (finish func(), ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isBypass || q.wasShared {
		return nil, false
	}
	release, ok := q.Serializer.TryHold()
	if !ok {
		return nil, false
	}
	q.isBypass = true
	return func() {
		q.mu.Lock()
		q.isBypass = false
		q.mu.Unlock()
		release()
	}, true
}

// take removes the requests of the next call from the queue.
func (q *Queue[In, Out]) take() (group []*request[In, Out]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) > 0 && len(group) < q.SizeMax {
		r := q.waiting[0]
		q.waiting[0], q.waiting = nil, q.waiting[1:]
		if isLive(r.ctx) {
			group = append(group, r)
		}
	}
	if len(q.waiting) > 0 {
		q.Serializer.schedule(q.serve)
	}
	q.wasShared = len(group) > 1
	return group
}

// isLive also reads the clock, because the timer of a context fires late in a busy process.
func isLive(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() == nil && (!ok || time.Now().Before(deadline))
}

func (q *Queue[In, Out]) serve(release func()) {
	// Requests come in bursts, because each call wakes many callers. This lets those that are ready to
	// run join the call. In an idle process it takes no time.
	runtime.Gosched()
	group := q.take()
	if len(group) == 0 {
		release()
		return
	}
	results, err := q.call(group)
	release()
	for i, r := range group {
		if r.err = err; err == nil {
			r.out = results[i]
		}
		close(r.done)
	}
}

func (q *Queue[In, Out]) call(group []*request[In, Out]) (_ []Out, err error) {
	defer func() {
		// An application's hook may panic, and no caller could recover that on this goroutine.
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	ins, contexts := make([]In, len(group)), make([]context.Context, len(group))
	for i, r := range group {
		ins[i], contexts[i] = r.in, r.ctx
	}
	ctx, cancel := withLatestDeadline(contexts)
	defer cancel()
	go func() {
		awaitAll(contexts, ctx.Done())
		cancel()
	}()
	return q.Call(ctx, ins)
}

// awaitAll waits until all contexts have ended, or stop is closed. It watches one at a time, so a call
// in which no caller gives up pays for only one.
func awaitAll(contexts []context.Context, stop <-chan struct{}) {
	for _, c := range contexts {
		select {
		case <-c.Done():
		case <-stop:
			return
		}
	}
}

// withLatestDeadline returns a new context, which has a deadline only if all the given ones have.
func withLatestDeadline(contexts []context.Context) (context.Context, context.CancelFunc) {
	var latest time.Time
	for _, c := range contexts {
		deadline, ok := c.Deadline()
		if !ok {
			return context.WithCancel(context.Background())
		}
		if deadline.After(latest) {
			latest = deadline
		}
	}
	return context.WithDeadline(context.Background(), latest)
}
