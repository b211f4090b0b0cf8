package main

import (
	"context"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// suspendGrace is how long a process has to handle SIGTSTP, for example to restore the
	// terminal, before it gets SIGSTOP.
	suspendGrace = 300 * time.Millisecond
	// suspendTimeout is how long berth tries to suspend a job.
	suspendTimeout = 2 * time.Second
	// listAgeMax is the age at which a list of processes is too old to act on. An outer lock run
	// may have suspended and resumed berth and its job in the meantime.
	listAgeMax = 250 * time.Millisecond
)

// suspend suspends the whole job and then berth. A suspended berth does not renew its lock, so it
// keeps running if any process of the job does.
func (c *lockedCommand) suspend(ctx context.Context) {
	// No shell would resume the session leader's group. The kernel ignores Ctrl-Z for it, too.
	if session, err := unix.Getsid(0); c.suspended || err != nil || session == unix.Getpgrp() || os.Getpid() == 1 {
		return
	}
	c.suspended = true
	asked := map[processID]bool{}
	for begin := time.Now(); time.Since(begin) < suspendTimeout; {
		c.sleep(pollInterval)
		if !c.suspended || c.job.exited || ctx.Err() != nil || c.lock.Check() != nil {
			c.resumeJob()
			return
		}
		listed := time.Now()
		active := slices.DeleteFunc(c.job.list(), func(p process) bool { return p.idle })
		if len(active) == 0 && time.Since(listed) < listAgeMax && len(c.signals) == 0 {
			if c.job.commandHidden() && c.job.signalCommand(syscall.SIGSTOP) != nil {
				break
			}
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) // a process may always signal itself
			return
		}
		for _, p := range active {
			if time.Since(begin) >= suspendGrace {
				p.signal(syscall.SIGSTOP)
			} else if !asked[p.processID] {
				asked[p.processID] = true
				p.signal(syscall.SIGTSTP)
			}
		}
	}
	c.resumeJob()
	go c.note("note: not suspended, because berth cannot suspend every process of the job")
}

// resume handles SIGCONT. If the lock was lost, the next holder may be running already, so the job
// is killed and not resumed.
func (c *lockedCommand) resume() {
	switch {
	case c.lock.Check() != nil:
		c.overdue = true
		left, _ := c.job.remaining()
		signalAll(left, syscall.SIGKILL)
	case c.suspended:
		c.resumeJob()
	default:
		_ = c.job.signalCommand(syscall.SIGCONT) // fails for another user's command
	}
}

// resumeJob undoes suspend. It resumes children before their parents, so that a shell or a nested
// lock run does not find its own children suspended.
func (c *lockedCommand) resumeJob() {
	c.suspended = false
	left, _ := c.job.remaining()
	slices.Reverse(left)
	signalAll(left, syscall.SIGCONT)
}
