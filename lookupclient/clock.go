package lookupclient

import (
	"time"

	"github.com/berth/berth/internal/bootclock"
)

// BootClock is the default clock for leases. It returns the time since an arbitrary point.
//
// On Linux it follows CLOCK_BOOTTIME, which is never set and keeps running while the machine is
// suspended, so a lease cannot outlive a suspension. Elsewhere it is the monotonic clock. If that
// clock stops during a suspension, a machine that hosts activations must not be suspended.
func BootClock() time.Duration { return bootclock.Now() }
