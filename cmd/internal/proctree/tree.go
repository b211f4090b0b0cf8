package proctree

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// killInterval is the time between the rounds of [Tree.Kill].
	killInterval = 20 * time.Millisecond
	// killTimeout is how long processes may take to exit after SIGKILL.
	killTimeout = 10 * time.Second
)

// ID identifies a process even if its pid is reused.
type ID struct {
	pid   int
	start uint64 // in clock ticks since boot
}

// Process is an entry of the system's process table.
type Process struct {
	ID
	parent  int
	group   int
	session int
	Idle    bool // suspended, or exited and not yet reaped

	hasExited       bool // it has yet to be reaped
	uninterruptible bool // it waits in the kernel, where no signal can suspend it
	beforeExec      bool // it has not called exec since it was forked
	ignored, caught signalSet
}

// SignalMax is the highest signal number of Linux. os/signal skips numbers that a system lacks.
const SignalMax = 64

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

	guard   guard
	witness witness
}

// Start starts cmd, whose standard files must be nil or of type *os.File. It sets the environment
// variable markName to a random value. From then on, only the Tree may wait for children of this
// process. Of cmd.SysProcAttr, only Setpgid applies.
//
// The tree dies with this process, unless [Tree.Disown] is called. Without a guard, Linux kills the
// command when the calling thread exits, so lock the goroutine to it.
func Start(cmd *exec.Cmd, markName string) (*Tree, error) {
	t := &Tree{mark: markName + "=" + rand.Text(), inherited: map[ID]bool{}}
	if t.Reap() {
		for _, p := range t.List() {
			t.inherited[p.ID] = true
		}
	}
	adoptOrphans()
	cmd.Env, cmd.SysProcAttr = append(cmd.Environ(), t.mark), cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	var err error
	if needsGuard() {
		t.guard, t.pid, err = startGuard(cmd)
	} else {
		err = t.startChild(cmd)
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// startChild starts the command as a child of this process.
func (t *Tree) startChild(cmd *exec.Cmd) error {
	killWithParent(cmd.SysProcAttr)
	if err := cmd.Start(); err != nil {
		return err
	}
	t.pid = cmd.Process.Pid
	_ = cmd.Process.Release() // closes a handle; Reap collects the exit status
	return nil
}

// Disown lets the remaining processes outlive berth. Call it only after the command has exited.
func (t *Tree) Disown() { t.guard.dismiss() }

// Reap collects the children that have exited, and reports whether berth has others.
func (t *Tree) Reap() bool {
	t.readGuard()
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil || pid == 0:
			return err == nil
		case pid == t.pid && !t.Exited:
			t.recordExit(shellStatus(status))
		case pid == t.guard.pid:
			t.readGuard()
			t.guard.recordExit()
			if !t.Exited { // the guard was killed, so Linux kills the command
				t.recordExit(128 + int(syscall.SIGKILL))
			}
		case pid == t.witness.pid:
			t.witness.recordExit(status)
		}
	}
}

// readGuard records the command's exit, if the guard has reported it.
func (t *Tree) readGuard() {
	if status, ok := t.guard.commandStatus(); ok {
		t.recordExit(status)
	}
}

func (t *Tree) recordExit(status int) {
	t.Exited, t.Status = true, status
	t.witness.stop() // or it would count as a process that the command has left
}

func shellStatus(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}

// SignalCommand signals the command unless it has been reaped, after which its pid may be reused.
func (t *Tree) SignalCommand(sig syscall.Signal) error {
	t.readGuard()
	if t.Exited {
		return nil
	}
	return syscall.Kill(t.pid, sig)
}

// List returns the processes of the tree that the system shows, the oldest first. A parent precedes its
// children, so a script that is killed in this order sees no step fail. The guard is not listed.
func (t *Tree) List() (found []Process) {
	all, children, self := listProcesses(), map[int][]Process{}, os.Getpid()
	var started uint64 // an older process cannot have the mark, and reading environments is slow
	if i := slices.IndexFunc(all, func(p Process) bool { return p.pid == self }); i >= 0 {
		started = all[i].start
	}
	for _, p := range all {
		children[p.parent] = append(children[p.parent], p)
	}
	seen := map[int]bool{self: true}
	addWithDescendants := func(queue ...Process) {
		for ; len(queue) > 0; queue = queue[1:] {
			if p := queue[0]; !seen[p.pid] && !t.inherited[p.ID] {
				seen[p.pid] = true
				found, queue = append(found, p), append(queue, children[p.pid]...)
			}
		}
	}
	addWithDescendants(children[self]...)
	for _, p := range all {
		if !seen[p.pid] && p.start >= started && hasEnv(p.pid, t.mark) {
			addWithDescendants(p)
		}
	}
	found = slices.DeleteFunc(found, func(p Process) bool { return p.pid == t.guard.pid })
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
		left = t.List()                // a second list finds the child of such a process
		hasChildren = t.guard.pid != 0 // the guard has only the job's, and exits after the last
	}
	if t.CommandHidden() {
		left = append(left, Process{ID: ID{pid: t.pid}})
	}
	return left, len(left) > 0 || hasChildren
}

// Steps returns the processes that an exited command has left in berth's session, and reports whether
// there may be any. A process with another session is a daemon. If there is none, the witness stops.
func (t *Tree) Steps() (steps []Process, running bool) {
	session, _ := unix.Getsid(0) // fails only for another process
	isNoStep := func(p Process) bool { return p.session != session || p.hasExited || t.IsWitness(p) }
	if steps = slices.DeleteFunc(t.List(), isNoStep); len(steps) > 0 {
		return steps, true
	}
	// A second list finds the child of a step that forked and exited during the first.
	t.witness.stop()
	left, running := t.Remaining()
	isHidden := running && len(left) == 0
	steps = slices.DeleteFunc(left, isNoStep)
	return steps, len(steps) > 0 || isHidden
}

// Kill sends SIGKILL until no process is left. It counts rounds, not time, because this process itself
// may be paused.
func (t *Tree) Kill() error {
	_ = t.SignalCommand(syscall.SIGKILL) // listing the others takes time
	for round := 0; ; round++ {
		left, running := t.Remaining()
		if !running {
			return nil
		}
		if round == int(killTimeout/killInterval) {
			return fmt.Errorf("the pids %v belong to another user, or are blocked in the kernel", PIDs(left))
		}
		SignalAll(left, syscall.SIGKILL)
		time.Sleep(killInterval)
	}
}
