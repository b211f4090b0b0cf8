// Package cputime measures the processor time of a function, for tests that check how a cost grows
// with the size of the state. Unlike elapsed time, it excludes the time in which other processes
// have the processor, so such a test also passes on an overloaded machine.
package cputime

import (
	"math"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Least calls f several times, and returns the least processor time that a call took. It does not
// count other goroutines.
func Least(calls int, f func()) time.Duration {
	runtime.GC() // or f would help to collect the garbage of the test's set-up
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	least := time.Duration(math.MaxInt64)
	for range calls {
		begin := ofThread()
		f()
		least = min(least, ofThread()-begin)
	}
	return max(least, time.Microsecond) // the resolution on macOS
}

func ofThread() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}
