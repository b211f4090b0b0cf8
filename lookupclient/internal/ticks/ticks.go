// Package ticks aligns the periodic work of a member's loop with the wall clock. All members then release
// their idle activations at the same moments, so those releases can share log entries.
package ticks

import "time"

// Interval is the shortest time between two ticks.
const Interval = 50 * time.Millisecond

// Timer fires at multiples of [Interval] on the wall clock.
type Timer struct {
	*time.Timer
	asleep bool // the timer is set to skip at least one multiple
}

// NewTimer returns a timer that first fires after one Interval.
func NewTimer() Timer { return Timer{Timer: time.NewTimer(Interval)} }

// Schedule sets the timer to the first multiple after now that is at least wait away. The caller must read now
// before it computes wait. Otherwise a wait that ends exactly at a multiple would miss that multiple.
func (t *Timer) Schedule(now time.Time, wait time.Duration) {
	wait = RoundUp(now, max(wait, 1), Interval)
	t.asleep = wait > Interval
	t.Reset(wait)
}

// Wake makes the timer fire at the next multiple, if it was set to a later one.
func (t *Timer) Wake() {
	if t.asleep {
		t.Schedule(time.Now(), 0)
	}
}

// RoundUp lengthens a wait from now, so that it ends at a multiple of period on the wall clock.
func RoundUp(now time.Time, wait, period time.Duration) time.Duration {
	return now.Add(wait - 1).Truncate(period).Add(period).Sub(now)
}
