package bootclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// readKernel reads CLOCK_BOOTTIME. Package jepsen-lite/internal/clockskew patches this file.
func readKernel() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("berth: read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
