// Package bootclock provides the clock that measures leases. On Linux it is CLOCK_BOOTTIME, which
// is never set and keeps running while the machine is suspended. Go's monotonic clock stops during
// a suspension, so an expired lease would look valid afterwards.
//
// Go can read CLOCK_BOOTTIME only with a system call, which costs many times more than [time.Now].
// The package therefore adds a cached offset to the monotonic clock. A suspension advances the wall
// clock but not the monotonic clock, so the first reading after it detects that the offset is out
// of date and makes the system call.
package bootclock

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tolerance bounds how far a reading can lag behind the kernel's clock. It is small compared
	// with the clock-drift margin of any lease.
	tolerance = time.Millisecond
	// offsetLifetime is how long an offset is used at most. It bounds the error if a suspension is
	// hidden by a step of the wall clock of the same size in the other direction.
	offsetLifetime = 10 * time.Millisecond
)

var (
	start  = time.Now()
	system = clock{cheap: readCheap, exact: readKernel}
)

// Now returns the time since an arbitrary point. It never decreases.
func Now() time.Duration { return system.now() }

// reading is a pair of values of the wall clock and the monotonic clock.
type reading struct{ wall, monotonic time.Duration }

// readCheap returns false if the time has no monotonic part, as in a testing/synctest bubble.
func readCheap() (reading, bool) {
	t := time.Now()
	return reading{time.Duration(t.UnixNano()), t.Sub(start)}, t != t.Round(0)
}

// clock derives an exact clock that is expensive to read from two cheap ones.
type clock struct {
	cheap func() (reading, bool)
	exact func() time.Duration

	mu     sync.Mutex // serializes calibrate
	latest atomic.Pointer[calibration]
}

// calibration is a lower bound of the exact clock minus the monotonic clock.
type calibration struct {
	at     reading // taken before the exact clock was read
	offset time.Duration
}

func (c *clock) now() time.Duration {
	for {
		// Load the calibration first, so that its offset is not newer than the reading.
		latest := c.latest.Load()
		r, ok := c.cheap()
		if !ok {
			return c.exact()
		}
		if latest != nil && latest.holdsAt(r) {
			return r.monotonic + latest.offset
		}
		if now, ok := c.calibrate(); ok {
			return now
		}
	}
}

func (x *calibration) holdsAt(r reading) bool {
	age := r.monotonic - x.at.monotonic
	return age >= 0 && age < offsetLifetime && (r.wall-x.at.wall-age).Abs() < tolerance/2
}

// calibrate measures the offset and returns the time. It returns false if the measurement was
// interrupted for so long that it is not precise.
func (c *clock) calibrate() (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, _ := c.cheap()
	exact := c.exact()
	after, _ := c.cheap()
	if after.monotonic-before.monotonic > tolerance/2 {
		return 0, false
	}
	next := &calibration{before, exact - after.monotonic}
	if previous := c.latest.Load(); previous != nil {
		// The true offset never shrinks. Keeping the larger bound makes the clock monotonic.
		next.offset = max(next.offset, previous.offset)
	}
	c.latest.Store(next)
	return after.monotonic + next.offset, true
}
