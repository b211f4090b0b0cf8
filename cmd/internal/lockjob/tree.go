package lockjob

import (
	"cmp"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
)

// processID identifies a process even if its pid is reused.
type processID struct {
	pid   int
	start uint64 // in clock ticks since boot
}

// process is an entry of the system's process table.
type process struct {
	processID
	parent int
	idle   bool // suspended, or exited and not yet reaped
}

// signal ignores errors: the process may have exited, and callers check what is left.
func (p process) signal(sig syscall.Signal) { _ = syscall.Kill(p.pid, sig) }

func signalAll(list []process, sig syscall.Signal) {
	for _, p := range list {
		p.signal(sig)
	}
}

func pidsOf(list []process) (pids []int) {
	for _, p := range list {
		pids = append(pids, p.pid)
	}
	return pids
}

// processTree is a command and the processes that it has started, directly or not.
//
// On Linux berth is a child subreaper: an orphan becomes its child. So each of these processes
// stays a descendant of berth, whatever it does to its session, group, user or environment. Other
// systems track only the command.
type processTree struct {
	pid    int  // of the command
	exited bool // the command has been reaped
	status int  // its exit status as a shell reports it

	// mark is an entry in the command's environment. It finds processes that a service starts for
	// the job, and orphans if the kernel or an emulator has no subreapers.
	mark string
	// inherited are the descendants that berth had before the command, as after `helper & exec
	// berth` or with `> >(tee log)`. They are not part of the job.
	inherited map[processID]bool
}

// startProcessTree starts cmd with berth's standard files. From then on, only the processTree may
// wait for children of this process.
func startProcessTree(cmd *exec.Cmd) (*processTree, error) {
	t := &processTree{mark: "BERTH_LOCK_RUN=" + rand.Text(), inherited: map[processID]bool{}}
	if t.reap() {
		for _, p := range t.list() {
			t.inherited[p.processID] = true
		}
	}
	adoptOrphans()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env, cmd.SysProcAttr = append(cmd.Environ(), t.mark), childAttributes()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t.pid = cmd.Process.Pid
	_ = cmd.Process.Release() // closes a handle; reap collects the exit status
	return t, nil
}

// reap collects the children that have exited, and reports whether berth has others.
func (t *processTree) reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || pid == 0:
			return err == nil
		case pid == t.pid && !t.exited:
			t.exited, t.status = true, status.ExitStatus()
			if status.Signaled() {
				t.status = 128 + int(status.Signal())
			}
		}
	}
}

// signalCommand signals the command unless it has been reaped, after which its pid may be reused.
func (t *processTree) signalCommand(sig syscall.Signal) error {
	if t.exited {
		return nil
	}
	return syscall.Kill(t.pid, sig)
}

// list returns the processes of the tree that the system shows, the oldest first.
func (t *processTree) list() (found []process) {
	all, children, self := listProcesses(), map[int][]process{}, os.Getpid()
	var started uint64 // an older process cannot have the mark, and reading environments is slow
	if i := slices.IndexFunc(all, func(p process) bool { return p.pid == self }); i >= 0 {
		started = all[i].start
	}
	var roots []process
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		if p.parent == self || p.start >= started && hasEnv(p.pid, t.mark) {
			roots = append(roots, p)
		}
	}
	seen := map[int]bool{self: true}
	for queue := roots; len(queue) > 0; queue = queue[1:] {
		if p := queue[0]; !seen[p.pid] && !t.inherited[p.processID] {
			seen[p.pid] = true
			found, queue = append(found, p), append(queue, children[p.pid]...)
		}
	}
	slices.SortStableFunc(found, func(a, b process) int { return cmp.Compare(a.start, b.start) })
	return found
}

// commandHidden reports whether the command runs although list does not show it.
func (t *processTree) commandHidden() bool { return !t.exited && !isListed(t.pid) }

// remaining returns the processes to signal, and reports whether the tree has any process left.
//
// A list can miss a process that forks and exits while the list is read, and /proc can hide other
// users' processes. wait4 misses neither, but it cannot tell inherited children from the job's.
func (t *processTree) remaining() (left []process, running bool) {
	hasChildren := t.reap()
	left = t.list()
	if len(left) == 0 && hasChildren && len(t.inherited) > 0 {
		left, hasChildren = t.list(), false // a second list finds the child of such a process
	}
	if t.commandHidden() {
		left = append(left, process{processID: processID{pid: t.pid}})
	}
	return left, len(left) > 0 || hasChildren
}
