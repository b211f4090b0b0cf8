package history

import "golang.org/x/sys/unix"

// Clock returns a clock that counts nanoseconds since start, a value of [Now] that may come from
// another process. The clock queries the kernel directly, bypassing the Go runtime, so it stays
// correct in a process whose runtime clock is skewed.
func Clock(start int64) func() int64 {
	return func() int64 { return Now() - start }
}

// Now returns the machine's monotonic clock in nanoseconds. All processes in a time namespace share
// this clock.
func Now() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("history: read CLOCK_MONOTONIC: " + err.Error())
	}
	return ts.Nano()
}
