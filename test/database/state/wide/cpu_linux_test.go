package wide

import (
	"errors"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// cpuOf returns the CPU time of running processes, and of all commands that have exited.
func cpuOf(pids []int) (sum time.Duration, err error) {
	for _, pid := range pids {
		const processClock = 2 // CPUCLOCK_SCHED, as in clock_getcpuclockid
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|processClock), &t); err != nil {
			return 0, err
		}
		sum += time.Duration(t.Nano())
	}
	var exited unix.Rusage
	err = unix.Getrusage(unix.RUSAGE_CHILDREN, &exited)
	return sum + time.Duration(exited.Utime.Nano()+exited.Stime.Nano()), err
}

// timeOf returns the CPU time that some processes and the commands of work need, for each of its units.
func (s *site) timeOf(pids []int, units int, work func()) time.Duration {
	before, err := cpuOf(pids)
	s.Must(err)
	work()
	after, err := cpuOf(pids)
	s.Must(err)
	return (after - before) / time.Duration(units)
}

// counted returns the site's processes. The caller counts too if it uses berth's library, and not if it
// stands for a user's own code.
func (s *site) counted(withCaller bool) []int {
	if withCaller {
		return append(s.Running(), os.Getpid())
	}
	return s.Running()
}

// inParallel makes the calls 0 to n-1 with several callers.
func inParallel(callers, n int, call func(i int) error) error {
	errs := make([]error, callers)
	var tasks sync.WaitGroup
	for caller := range callers {
		tasks.Go(func() {
			for i := caller; i < n && errs[caller] == nil; i += callers {
				errs[caller] = call(i)
			}
		})
	}
	tasks.Wait()
	return errors.Join(errs...)
}
