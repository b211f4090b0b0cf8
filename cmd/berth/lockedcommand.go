package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

const (
	// pollInterval is how often berth lists the processes of a job that it stops or suspends.
	pollInterval = 20 * time.Millisecond
	// signalLatency is how long berth waits for its own copy of a signal that may have been sent to
	// the whole process group. The command can exit before that copy arrives.
	signalLatency = 200 * time.Millisecond
	// killTimeout is how long a process may take to exit after SIGKILL.
	killTimeout = time.Second
	// survivorInterval replaces pollInterval after killTimeout, because that wait has no limit.
	survivorInterval = 500 * time.Millisecond
)

// heldLock is the part of a lookupclient.Lock that a lockedCommand uses.
type heldLock interface {
	Context() context.Context
	Check() error
}

// lockedCommand runs a command only while a lock is held. The job is the command and every process
// that it starts, directly or not.
//
// It takes over the signal handling, the standard files and the children of the whole process, so a
// process can run only one, and tests have to use the berth binary.
type lockedCommand struct {
	lock  heldLock
	grace time.Duration // between SIGTERM and SIGKILL
	note  func(format string, args ...any)

	job       *processTree
	signals   chan os.Signal
	forwarded bool // the command was sent a signal that may have made it exit
	suspended bool // berth has suspended the job and itself
	overdue   bool // the lock was lost while berth was suspended, so there is no time for the grace
}

// survivorsError reports that the lock was lost and that berth could not kill all of the job. Such
// a process belongs to another user, as under sudo, or is blocked in the kernel.
type survivorsError struct{ pids []int }

// Error names the processes.
func (e *survivorsError) Error() string {
	return "the job is still running and cannot be killed" + formatPIDs(e.pids)
}

// formatPIDs returns a suffix for a message. pids is empty if /proc hides the processes.
func formatPIDs(pids []int) string {
	if len(pids) == 0 {
		return ""
	}
	return fmt.Sprintf(" (pids %v)", pids[:min(len(pids), 10)])
}

// run runs cmd and returns its exit status as a shell reports it. If berth receives a stop signal,
// the lock is lost, or a signal may have ended the command, run stops the whole job before it
// returns. The error is ctx's, that of starting cmd, or a *survivorsError.
func (c *lockedCommand) run(ctx context.Context, cmd *exec.Cmd) (status int, err error) {
	runtime.LockOSThread() // Linux kills the command when the thread that started it exits
	defer runtime.UnlockOSThread()
	ctx, c.signals = catchSignals(ctx)
	defer ignoreSuspendSignals()
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	if c.job, err = startProcessTree(cmd); err != nil {
		return 0, err
	}
	ignoreReservedSignals()
	if c.supervise(ctx) {
		err = c.stop(sentByTerminal(ctx))
	}
	return c.job.status, err
}

// supervise handles signals while the command runs, and reports whether the job has to be stopped.
func (c *lockedCommand) supervise(ctx context.Context) bool {
	var settled <-chan time.Time // set when the command has exited and left processes behind
	for {
		select {
		case <-ctx.Done():
			return true
		case <-c.lock.Context().Done():
			return true
		case sig := <-c.signals:
			if isSuspendSignal(sig) && !c.job.exited {
				c.suspend(ctx)
			} else {
				c.handle(sig)
			}
		case <-settled:
			if c.forwarded || diedOfSignal(c.job.status) || ctx.Err() != nil || c.lock.Check() != nil {
				return true
			}
			if left, running := c.job.remaining(); running {
				c.note("note: the command left background processes%s, which the lock no longer covers", formatPIDs(pidsOf(left)))
			}
			return false
		}
		if c.job.exited && settled == nil {
			if _, running := c.job.remaining(); !running {
				return false
			}
			settled = time.After(signalLatency)
		}
	}
}

// diedOfSignal reports whether an exit status is what a shell uses for a death by a signal.
func diedOfSignal(status int) bool { return status > 128 && status <= 128+signalMax }

// handle handles a signal other than a stop signal. It drops suspend signals.
func (c *lockedCommand) handle(sig os.Signal) {
	switch {
	case sig == syscall.SIGCHLD:
		c.job.reap()
	case sig == syscall.SIGCONT:
		c.resume()
	case !isSuspendSignal(sig):
		c.forwarded = c.forwarded || sig != syscall.SIGWINCH
		_ = c.job.signalCommand(sig.(syscall.Signal)) // fails for another user's command
	}
}

// sleep handles signals for the duration d.
func (c *lockedCommand) sleep(d time.Duration) {
	for done := time.After(d); ; {
		select {
		case sig := <-c.signals:
			c.handle(sig)
		case <-done:
			return
		}
	}
}

// stop sends SIGTERM to every process of the job, and SIGKILL after the grace. If the terminal has
// signaled the job already, it first gets the grace to exit by itself. stop returns when no process
// is left. It gives up only if the lock is lost, because berth renews the lock while it waits.
func (c *lockedCommand) stop(signaled bool) error {
	var termAt time.Time // zero: in the first round
	if signaled {
		termAt = time.Now().Add(c.grace)
	}
	terminated, noted := map[processID]bool{}, false
	for interval := pollInterval; ; c.sleep(interval) {
		left, running := c.job.remaining()
		if !running {
			return nil
		}
		now, lost := time.Now(), c.lock.Check() != nil
		if termAt.IsZero() || lost && now.Before(termAt) {
			termAt = now
		}
		elapsed := now.Sub(termAt)
		switch {
		case elapsed >= c.grace || c.overdue || lost && c.suspended:
			signalAll(left, syscall.SIGKILL)
		case elapsed >= 0:
			terminate(left, terminated)
		}
		if elapsed <= c.grace+killTimeout {
			continue
		}
		if interval == survivorInterval { // SIGKILL had its time, even if berth itself was delayed
			if lost {
				return &survivorsError{pidsOf(left)}
			}
			if !noted {
				noted = true
				go c.note("note: the job cannot be killed%s; keeping the lock until it exits", formatPIDs(pidsOf(left)))
			}
		}
		interval = survivorInterval
	}
}

// terminate sends SIGTERM to the processes that are not in sent, and adds them. It resumes
// suspended processes, so that they can handle the signal.
func terminate(list []process, sent map[processID]bool) {
	for _, p := range list {
		if !sent[p.processID] {
			sent[p.processID] = true
			p.signal(syscall.SIGTERM)
		}
		if p.idle {
			p.signal(syscall.SIGCONT)
		}
	}
}
