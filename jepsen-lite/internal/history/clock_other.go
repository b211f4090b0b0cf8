//go:build !linux

package history

import "time"

var started = time.Now()

// Clock returns a clock that counts nanoseconds since start, a value of [Now].
func Clock(start int64) func() int64 {
	return func() int64 { return Now() - start }
}

// Now returns the process's monotonic clock in nanoseconds.
func Now() int64 { return int64(time.Since(started)) }
