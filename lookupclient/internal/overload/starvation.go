package overload

import (
	"context"
	"runtime"
	"time"
)

// starvedDelay is how late a goroutine runs in a process that lacks CPU time. Timers of an idle process
// are up to a millisecond late.
const starvedDelay = 3 * time.Millisecond

// StarvationCheck reports whether the process lacks CPU time. due is when its caller should have run.
type StarvationCheck func(due time.Time) (isStarved bool)

func checkScheduler(due time.Time) bool {
	runtime.Gosched() // a goroutine that has just been woken overtakes the others
	return time.Since(due) >= starvedDelay
}

type checkKey struct{}

// WithStarvationCheck replaces the check for the resolutions with ctx. Tests need that, because no goroutine is
// late in virtual time.
func WithStarvationCheck(ctx context.Context, check StarvationCheck) context.Context {
	return context.WithValue(ctx, checkKey{}, check)
}

func checkOf(ctx context.Context) StarvationCheck {
	if check, ok := ctx.Value(checkKey{}).(StarvationCheck); ok {
		return check
	}
	return checkScheduler
}
