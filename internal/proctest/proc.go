package proctest

import (
	"slices"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"
)

// Stat returns the kernel's record of a process. It fails if there is none, or no /proc.
func Stat(pid int) (procfs.ProcStat, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}

// Runs reports whether a process exists and is not a zombie.
func Runs(pid int) bool {
	if stat, err := Stat(pid); err == nil {
		return stat.State != "Z" && stat.State != "X"
	}
	return syscall.Kill(pid, 0) == nil
}

// Stopped reports whether all threads of a process are stopped. On a busy machine, SIGSTOP is not
// immediate.
func Stopped(pid int) bool {
	threads, _ := procfs.AllThreads(pid) // none if the process has exited
	return len(threads) > 0 && !slices.ContainsFunc(threads, func(thread procfs.Proc) bool {
		stat, err := thread.Stat()
		return err == nil && stat.State != "T"
	})
}

// Marked returns the processes that have an entry in their environment. Without /proc it finds none.
func Marked(entry string) (pids []int) {
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if environ, _ := p.Environ(); slices.Contains(environ, entry) { // empty if p has exited
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// CPUTimes returns the seconds that the machine's processors have been idle, and have been counted in all.
func CPUTimes(t testing.TB) (idle, total float64) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		t.Fatal(err)
	}
	stat, err := fs.Stat()
	if err != nil {
		t.Fatal(err)
	}
	c := stat.CPUTotal
	idle = c.Idle + c.Iowait
	return idle, idle + c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal
}
