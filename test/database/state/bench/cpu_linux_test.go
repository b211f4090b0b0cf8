package bench

import (
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/proctest"
)

// tick is the unit of the times in /proc.
const tick = 10 * time.Millisecond

// cpuTime returns the CPU time of all processes that the benchmark has started, except the slow disk.
// The callers run in the benchmark's own process, so they do not count.
func (s *site) cpuTime() time.Duration {
	entries, err := os.ReadDir("/proc")
	s.lab.Must(err)
	children, own := map[int][]int{}, map[int]time.Duration{}
	for _, entry := range entries {
		pid, _ := strconv.Atoi(entry.Name())
		stat, err := proctest.Stat(pid)
		if err != nil || pid == s.diskPID {
			continue // it is no process, or has exited
		}
		children[stat.PPID] = append(children[stat.PPID], pid)
		ofExitedChildren := time.Duration(stat.CUTime+stat.CSTime) * tick
		own[pid] = exactCPUTime(pid) + ofExitedChildren
	}

	var below func(parent int) time.Duration
	below = func(parent int) (sum time.Duration) {
		for _, pid := range children[parent] {
			sum += own[pid] + below(pid)
		}
		return sum
	}
	return below(os.Getpid())
}

// exactCPUTime reads a process's clock, as clock_getcpuclockid names it. Ticks would be too coarse for
// the database's many processes.
func exactCPUTime(pid int) time.Duration {
	const schedulerClock = 2
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|schedulerClock), &t) // an exited process counts for its parent
	return time.Duration(t.Nano())
}

// idleCPUShare returns the CPU time that the processes use in a second without requests.
func (s *site) idleCPUShare() float64 {
	time.Sleep(min(time.Second, *warmUpMax)) // they have just started
	before, begin := s.cpuTime(), time.Now()
	time.Sleep(min(time.Second, *warmUpMax))
	return float64(s.cpuTime()-before) / float64(time.Since(begin))
}
