package bootclock

import (
	"context"
	"errors"
	"time"
)

// SleepUntil returns nil when [Now] has reached at, or ctx is done. Unlike Go's timers, it counts the
// time in which the machine is suspended. If it returns an error, the caller has to poll instead.
func SleepUntil(ctx context.Context, at time.Duration) error {
	if _, ok := readCheap(); !ok {
		return errors.ErrUnsupported // a wait in the kernel would stop the time of a synctest bubble
	}
	return sleepUntil(ctx, at)
}
