package proctree

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// This file finds out whether a signal has reached only berth, or its whole process group, as from
// timeout(1) or systemd. The kernel does not tell the receiver. So an idle process waits in that
// group, and its exit status names the signal. It is berth's grandchild, because scripts also signal
// just berth and its children. It is no orphan, because the first process of a container may reap none.

// witnessScript waits until its input closes. It ignores the signals that a job commonly survives,
// and SIGQUIT, whose core dump could replace that of the job.
const witnessScript = `trap "" USR1 USR2 ALRM QUIT; trap : HUP INT TERM; cat; exit $?`

// witnessPollInterval is how often berth checks whether the witness has exited.
const witnessPollInterval = 2 * time.Millisecond

// witness is the shell that runs witnessScript. The zero value is a witness that has not started.
type witness struct {
	pid      int      // zero unless it has yet to be reaped
	input    *os.File // also closes if berth is killed
	signal   syscall.Signal
	exitedAt time.Time
}

// StartWitness starts to watch for a signal to berth's process group, until the command exits or
// [Tree.StopWitness] is called. Without /proc, sh or cat, no signal is ever reported.
func (t *Tree) StartWitness() {
	if !isListed(os.Getpid()) {
		return
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		return
	}
	defer func() { _ = reader.Close() }()
	cmd := exec.Command("/bin/sh", "-c", witnessScript)
	cmd.Stdin = reader
	if err := startWithSuspendBlocked(cmd); err != nil {
		_ = writer.Close()
		return
	}
	t.witness = witness{pid: cmd.Process.Pid, input: writer}
	_ = cmd.Process.Release() // closes a handle; the Tree collects the exit status
}

// IsWitness reports whether p belongs to the witness. Only SIGSTOP is sure to suspend it.
func (t *Tree) IsWitness(p Process) bool { return t.witness.includes(p) }

// StopWitness returns the signal that berth's process group has received since a point in time, or 0.
func (t *Tree) StopWitness(since time.Time) syscall.Signal {
	w := &t.witness
	w.stop()
	if w.exitedAt.Before(since) {
		return 0
	}
	return w.signal
}

// stop ends and reaps the witness. If a fatal signal was sent earlier, cat dies of that signal,
// even if it has not run since.
func (w *witness) stop() {
	if w.pid == 0 {
		return
	}
	_ = w.input.Close()
	for {
		time.Sleep(witnessPollInterval)
		var status syscall.WaitStatus
		if pid, err := syscall.Wait4(w.pid, &status, syscall.WNOHANG, nil); pid != 0 || err != nil {
			w.recordExit(status)
			return
		}
		SignalAll(w.processes(), syscall.SIGCONT) // they may have been suspended with the job
	}
}

// processes returns the shell and its child.
func (w *witness) processes() []Process {
	return slices.DeleteFunc(listProcesses(), func(p Process) bool { return !w.includes(p) })
}

func (w *witness) includes(p Process) bool {
	return w.pid != 0 && (p.pid == w.pid || p.parent == w.pid)
}

func (w *witness) recordExit(status syscall.WaitStatus) {
	_ = w.input.Close() // stop may have closed it
	w.pid, w.exitedAt = 0, time.Now()
	if status.ExitStatus() > 128 {
		w.signal = syscall.Signal(status.ExitStatus() - 128)
	}
}

// MissedByGroupSignal returns the processes of a list that were running outside berth's process
// group when that group received a signal.
func (t *Tree) MissedByGroupSignal(list []Process, sentAt time.Time) (missed []Process) {
	own := syscall.Getpgrp()
	for _, p := range list {
		wasRunning := p.pid == t.pid || !startedAfter(p, sentAt)
		if wasRunning && p.group != own {
			missed = append(missed, p)
		}
	}
	return missed
}
