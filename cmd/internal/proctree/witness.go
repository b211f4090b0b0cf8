package proctree

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// This file finds out whether a signal has reached only berth, or its whole process group, as from
// timeout(1) or systemd. The kernel does not tell the receiver. So an idle child waits in that
// group, and its exit status names the signal.

// witnessScript waits until its input closes. It ignores the signals that a job commonly survives,
// and SIGQUIT, whose core dump could replace that of the job.
const witnessScript = `trap "" USR1 USR2 ALRM QUIT; exec cat`

// witness is that child. The zero value is a witness that has not started.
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
	if err := cmd.Start(); err != nil {
		_ = writer.Close()
		return
	}
	t.witness = witness{pid: cmd.Process.Pid, input: writer}
	_ = cmd.Process.Release() // closes a handle; the Tree collects the exit status
}

// StopWitness returns the signal that berth's process group has received since a point in time, or 0.
func (t *Tree) StopWitness(since time.Time) syscall.Signal {
	w := &t.witness
	w.stop()
	if w.exitedAt.Before(since) {
		return 0
	}
	return w.signal
}

// stop kills and reaps the witness. If a fatal signal was sent earlier, Linux reports that signal,
// even if the witness has not run since.
func (w *witness) stop() {
	if w.pid == 0 {
		return
	}
	_ = syscall.Kill(w.pid, syscall.SIGKILL) // cannot fail for a child of the same user
	var status syscall.WaitStatus
	for {
		if _, err := syscall.Wait4(w.pid, &status, 0, nil); !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	w.recordExit(status)
}

func (w *witness) recordExit(status syscall.WaitStatus) {
	_ = w.input.Close()
	w.pid, w.exitedAt = 0, time.Now()
	if status.Signaled() && status.Signal() != syscall.SIGKILL {
		w.signal = status.Signal()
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
