package cli

import (
	"context"
	"time"
)

// WaitContext returns the context for a command that sends a request and then waits for it to take
// effect. The command calls waiting with each response that names what the request is waiting for,
// and waiting logs it.
//
// From the first such call on, the context expires once wait has passed since WaitContext was
// called. Until then only --timeout applies, so the request is sent even if wait is zero.
func (a *App) WaitContext(ctx context.Context, wait time.Duration) (within context.Context, waiting func(what string), cancel func()) {
	return WaitContextFunc(ctx, wait, a.WaitLogger())
}

// WaitContextFunc is like [App.WaitContext], but calls log to report what is being waited for.
func WaitContextFunc(
	ctx context.Context, wait time.Duration, log func(string),
) (within context.Context, waiting func(what string), cancel func()) {
	within, end := context.WithCancelCause(ctx)
	begin := time.Now()
	waiting = func(what string) {
		log(what)
		left := wait - time.Since(begin)
		if left <= 0 {
			end(context.DeadlineExceeded)
			return
		}
		timer := time.AfterFunc(left, func() { end(context.DeadlineExceeded) })
		context.AfterFunc(within, func() { timer.Stop() })
	}
	return within, waiting, func() { end(context.Canceled) }
}

// WaitLogger returns a function that logs what a command is waiting for, whenever that changes.
func (a *App) WaitLogger() func(what string) {
	last := ""
	return func(what string) {
		if what != last {
			a.Logf("waiting for %s", what)
			last = what
		}
	}
}
