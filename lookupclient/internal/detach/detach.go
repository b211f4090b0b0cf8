// Package detach stops waiting for a call when its context is done, even if the call ignores that.
//
// Database drivers need it. If the server is unresponsive, lib/pq waits until the operating system
// closes the connection. If a commit waits for a synchronous standby, PostgreSQL responds to lib/pq's
// cancellation with success, although the standby lacks the commit.
package detach

import (
	"cmp"
	"context"
	"errors"
	"runtime/debug"
	"time"

	"github.com/berth/berth/lookupclient/internal/ctxlog"
)

var errNoReturn = errors.New("the call ended its goroutine")

// result is how a call has ended.
type result[T any] struct {
	value    T
	err      error
	panicked any
}

// Call runs f on its own goroutine, and returns its result or repeats its panic.
//
// Once ctx is done, the call can only fail. Call then waits for at most grace, so that f can return
// a more precise error, and otherwise returns the error of ctx. f may still be running after that.
func Call[T any](ctx context.Context, grace time.Duration, f func() (T, error)) (T, error) {
	results := make(chan result[T], 1)
	go run(ctx, f, results)

	var r result[T]
	select {
	case r = <-results:
	case <-ctx.Done():
		select {
		case r = <-results:
		case <-time.After(grace):
			r.err = ctx.Err()
		}
	}
	if r.panicked != nil {
		panic(r.panicked)
	}
	if err := contextError(ctx); err != nil && r.err == nil {
		var zero T
		return zero, err
	}
	return r.value, r.err
}

// contextError is like ctx.Err, but reads the clock. After a pause of the process, the context's timer
// may not have fired yet.
func contextError(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return cmp.Or(ctx.Err(), context.DeadlineExceeded)
	}
	return ctx.Err()
}

func run[T any](ctx context.Context, f func() (T, error), results chan<- result[T]) {
	r := result[T]{err: errNoReturn}
	defer func() {
		if r.panicked = recover(); r.panicked != nil {
			// The repeated panic lacks this stack, and the caller may no longer be waiting.
			ctxlog.From(ctx).Error("storage call panicked", "error", r.panicked, "stack", string(debug.Stack()))
		}
		results <- r
	}()
	r.value, r.err = f()
}
