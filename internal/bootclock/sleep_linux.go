package bootclock

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

func sleepUntil(ctx context.Context, at time.Duration) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer func() { _ = timer.Close() }()
	// The fault tests skew Now, so at is converted. In this order of readings, a suspension between
	// them cannot make the timer late.
	var kernel unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &kernel); err != nil {
		return err
	}
	expiry := unix.NsecToTimespec(kernel.Nano() + int64(max(0, at-Now())))
	if err := unix.TimerfdSettime(fd, unix.TFD_TIMER_ABSTIME, &unix.ItimerSpec{Value: expiry}, nil); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = timer.Close() })()
	if _, err := timer.Read(make([]byte, 8)); ctx.Err() == nil {
		return err
	}
	return nil
}
