package lease

import "time"

// Instant is a reading of one monotonic clock: the time since an arbitrary origin. Instants from
// different clocks are not comparable.
type Instant time.Duration

// Add returns i+d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns the duration i-j.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Stretch returns d extended by the clock-drift margin of 25%. After that time, a lease of length d
// has expired at its holder, provided that the rates of the two clocks are within the margin.
func Stretch(d time.Duration) time.Duration { return d + d/4 }
