package proctree

import (
	"cmp"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
)

// ID identifies a process even if its pid is reused.
type ID struct {
	pid   int
	start uint64 // in clock ticks since boot
}

// Process is an entry of the system's process table.
type Process struct {
	ID
	parent int
	group  int
	Idle   bool // suspended, or exited and not yet reaped

	uninterruptible bool // it waits in the kernel, where no signal can suspend it
	beforeExec      bool // it has not called exec since it was forked
	ignored, caught signalSet
}

// signalSet is a mask of signals, as in /proc.
type signalSet uint64

func (s signalSet) has(sig syscall.Signal) bool { return s&(1<<(sig-1)) != 0 }

// Signal signals p. It ignores errors: the process may have exited, and callers check what is left.
func (p Process) Signal(sig syscall.Signal) { _ = syscall.Kill(p.pid, sig) }

// SignalAll signals each process of a list.
func SignalAll(list []Process, sig syscall.Signal) {
	for _, p := range list {
		p.Signal(sig)
	}
}

// PIDs returns the pids of a list.
func PIDs(list []Process) (pids []int) {
	for _, p := range list {
		pids = append(pids, p.pid)
	}
	return pids
}

// Roots returns the processes of a list whose parents are not in it.
func Roots(list []Process) []Process {
	pids := PIDs(list)
	return slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return slices.Contains(pids, p.parent) })
}

// SuspendedInVfork returns the idle processes of a list that may keep their parents from being
// suspended. After vfork, which dash and posix_spawn use, the parent waits in the kernel until
// the child has called exec.
func SuspendedInVfork(list []Process) (children []Process) {
	waiting := map[int]bool{}
	for _, p := range list {
		waiting[p.pid] = p.uninterruptible
	}
	for _, p := range list {
		if p.Idle && p.beforeExec && waiting[p.parent] {
			children = append(children, p)
		}
	}
	return children
}

// Tree is a command and the processes that it has started, directly or not.
//
// On Linux berth is a child subreaper: an orphan becomes its child. So each of these processes
// stays a descendant of berth, whatever it does to its session, group, user or environment. Other
// systems track only the command.
type Tree struct {
	pid    int  // of the command
	Exited bool // the command has been reaped
	Status int  // its exit status as a shell reports it

	// mark is an entry in the command's environment. It finds processes that a service starts for
	// the job, and orphans if the kernel or an emulator has no subreapers.
	mark string
	// inherited are the descendants that berth had before the command, as after `helper & exec
	// berth` or with `> >(tee log)`. They are not part of the job.
	inherited map[ID]bool

	witness witness
}

// Start starts cmd, whose standard files must be nil or of type *os.File. It sets the environment
// variable markName to a random value. From then on, only the Tree may wait for children of this
// process. Linux kills the command when the calling thread exits, so lock the goroutine to it.
func Start(cmd *exec.Cmd, markName string) (*Tree, error) {
	t := &Tree{mark: markName + "=" + rand.Text(), inherited: map[ID]bool{}}
	if t.Reap() {
		for _, p := range t.List() {
			t.inherited[p.ID] = true
		}
	}
	adoptOrphans()
	cmd.Env, cmd.SysProcAttr = append(cmd.Environ(), t.mark), cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	killWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t.pid = cmd.Process.Pid
	_ = cmd.Process.Release() // closes a handle; Reap collects the exit status
	return t, nil
}

// Reap collects the children that have exited, and reports whether berth has others.
func (t *Tree) Reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || pid == 0:
			return err == nil
		case pid == t.pid && !t.Exited:
			t.Exited, t.Status = true, status.ExitStatus()
			if status.Signaled() {
				t.Status = 128 + int(status.Signal())
			}
			t.witness.stop() // or it would count as a process that the command has left
		case pid == t.witness.pid:
			t.witness.recordExit(status)
		}
	}
}

// SignalCommand signals the command unless it has been reaped, after which its pid may be reused.
func (t *Tree) SignalCommand(sig syscall.Signal) error {
	if t.Exited {
		return nil
	}
	return syscall.Kill(t.pid, sig)
}

// List returns the processes of the tree that the system shows, the oldest first.
func (t *Tree) List() (found []Process) {
	all, children, self := listProcesses(), map[int][]Process{}, os.Getpid()
	var started uint64 // an older process cannot have the mark, and reading environments is slow
	if i := slices.IndexFunc(all, func(p Process) bool { return p.pid == self }); i >= 0 {
		started = all[i].start
	}
	var roots []Process
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
		if p.parent == self || (p.start >= started && hasEnv(p.pid, t.mark)) {
			roots = append(roots, p)
		}
	}
	seen := map[int]bool{self: true}
	for queue := roots; len(queue) > 0; queue = queue[1:] {
		if p := queue[0]; !seen[p.pid] && !t.inherited[p.ID] {
			seen[p.pid] = true
			found, queue = append(found, p), append(queue, children[p.pid]...)
		}
	}
	slices.SortStableFunc(found, func(a, b Process) int { return cmp.Compare(a.start, b.start) })
	return found
}

// CommandHidden reports whether the command runs although List does not show it.
func (t *Tree) CommandHidden() bool { return !t.Exited && !isListed(t.pid) }

// Remaining returns the processes to signal, and reports whether the tree has any process left.
//
// A list can miss a process that forks and exits while the list is read, and /proc can hide other
// users' processes. wait4 misses neither, but it cannot tell inherited children from the job's.
func (t *Tree) Remaining() (left []Process, running bool) {
	hasChildren := t.Reap()
	left = t.List()
	if len(left) == 0 && hasChildren && len(t.inherited) > 0 {
		left, hasChildren = t.List(), false // a second list finds the child of such a process
	}
	if t.CommandHidden() {
		left = append(left, Process{ID: ID{pid: t.pid}})
	}
	return left, len(left) > 0 || hasChildren
}
