package placewindow

import (
	"context"
	"runtime"
	"time"
)

// starvedDelay is how late a goroutine runs in a process that lacks CPU time. Timers of an idle process
// are up to a millisecond late.
const starvedDelay = 3 * time.Millisecond

// Probe reports whether the process lacks CPU time. due is when its caller should have run.
type Probe func(due time.Time) (isStarved bool)

func probeScheduler(due time.Time) bool {
	runtime.Gosched() // a goroutine that has just been woken overtakes the others
	return time.Since(due) >= starvedDelay
}

type probeKey struct{}

// WithProbe replaces the probe for the resolutions with ctx. Tests need that, because no goroutine is
// late in virtual time.
func WithProbe(ctx context.Context, p Probe) context.Context {
	return context.WithValue(ctx, probeKey{}, p)
}

func probeOf(ctx context.Context) Probe {
	if p, ok := ctx.Value(probeKey{}).(Probe); ok {
		return p
	}
	return probeScheduler
}
