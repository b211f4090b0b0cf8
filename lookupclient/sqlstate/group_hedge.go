package sqlstate

import (
	"context"
	"sync/atomic"
	"time"
)

// hedgeAfter is how long a shared statement may go without a response before it is also sent on another connection.
// Otherwise one unresponsive connection would fail all rows of a group, where it fails one row without groups.
const hedgeAfter = time.Second

// hedge calls send, and calls it again concurrently if the first call is slow. It returns the result of the first
// call, unless the second has a conclusive one earlier. So a database that is merely slow fails no row.
//
// The context of both calls has ended when hedge returns, so neither can begin a statement after that.
func hedge[T any](ctx context.Context, send func(context.Context) (T, error), isConclusive func(T) bool) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	delay := hedgeAfter
	if deadline, ok := ctx.Deadline(); ok {
		delay = min(delay, time.Until(deadline)/2)
	}
	var second atomic.Pointer[T]
	timer := time.AfterFunc(delay, func() {
		defer func() { _ = recover() }() // an application's hook may panic, and the first call then decides
		if result, err := send(ctx); err == nil && isConclusive(result) {
			second.Store(&result)
			cancel()
		}
	})
	defer timer.Stop()

	first, err := send(ctx)
	if result := second.Load(); result != nil {
		return *result, nil
	}
	return first, err
}
