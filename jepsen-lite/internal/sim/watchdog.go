package sim

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/underrace"
)

// watchdog ends a run that would never finish. It works in real time, because virtual time does not
// advance while goroutines keep each other busy or wait for a mutex.
type watchdog struct {
	period  time.Duration        // between checks; a run on an idle machine ends before the first
	cpuTime func() time.Duration // of the process
	expire  func(after time.Duration)

	progressed atomic.Bool // since the last check
	stopped    atomic.Bool
	timer      *time.Timer // of the first check
}

func newWatchdog(expire func(after time.Duration)) *watchdog {
	period := 5 * time.Minute
	if underrace.On {
		period = 30 * time.Minute
	}
	return &watchdog{period: period, cpuTime: processCPUTime, expire: expire}
}

// start must be called outside the run's bubble.
func (d *watchdog) start() {
	cpuLimit := d.cpuTime() + d.period/2
	d.timer = time.AfterFunc(d.period, func() { d.check(d.period, cpuLimit) })
}

// check grants another period to a run that is only slow because other processes have the CPU.
func (d *watchdog) check(elapsed, cpuLimit time.Duration) {
	if d.stopped.Load() {
		return
	}
	isStarved := d.progressed.Swap(false) && d.cpuTime() < cpuLimit
	if !isStarved {
		d.expire(elapsed)
		return
	}
	time.AfterFunc(d.period, func() { d.check(elapsed+d.period, cpuLimit) })
}

func (d *watchdog) noteProgress() { d.progressed.Store(true) }

func (d *watchdog) stop() {
	d.stopped.Store(true)
	d.timer.Stop()
}

func processCPUTime() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // it fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
