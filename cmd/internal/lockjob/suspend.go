package lockjob

import (
	"context"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/cmd/internal/proctree"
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
func (r *Runner) suspend(ctx context.Context) {
	// No shell would resume the session leader's group. The kernel ignores Ctrl-Z for it, too.
	if session, err := unix.Getsid(0); r.suspended || err != nil || session == unix.Getpgrp() || os.Getpid() == 1 {
		return
	}
	r.suspended = true
	hadExited := r.job.Exited // then only background steps are left
	asked := map[proctree.ID]bool{}
	for begin := time.Now(); time.Since(begin) < suspendTimeout; {
		r.sleep(pollInterval)
		if !r.suspended || r.job.Exited != hadExited || ctx.Err() != nil || r.Lock.Check() != nil {
			r.resumeJob()
			return
		}
		listed := time.Now()
		list := r.job.List()
		active := slices.DeleteFunc(slices.Clone(list), func(p proctree.Process) bool { return p.Idle })
		if len(active) == 0 && time.Since(listed) < listAgeMax && len(r.signals) == 0 {
			if r.job.CommandHidden() && r.job.SignalCommand(syscall.SIGSTOP) != nil {
				break
			}
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) // a process may always signal itself
			return
		}
		graceOver := time.Since(begin) >= suspendGrace
		for _, p := range active {
			if graceOver || r.job.IsWitness(p) {
				p.Signal(syscall.SIGSTOP)
			} else if !asked[p.ID] {
				asked[p.ID] = true
				p.Signal(syscall.SIGTSTP)
			}
		}
		if graceOver {
			// Let these release their parents. The next round suspends them again.
			proctree.SignalAll(proctree.SuspendedInVfork(list), syscall.SIGCONT)
		}
	}
	r.resumeJob()
	go r.Logf("note: not suspended, because berth cannot suspend every process of the job")
}

// resume handles SIGCONT. If the lock was lost, the next holder may be running already, so the job
// is killed and not resumed.
func (r *Runner) resume() {
	switch {
	case r.Lock.Check() != nil:
		r.overdue = true
		left, _ := r.job.Remaining()
		proctree.SignalAll(left, syscall.SIGKILL)
	case r.suspended:
		r.resumeJob()
	default:
		_ = r.job.SignalCommand(syscall.SIGCONT) // fails for another user's command
	}
}

// resumeJob undoes suspend. It resumes children before their parents, so that a shell or a nested
// lock run does not find its own children suspended.
func (r *Runner) resumeJob() {
	r.suspended = false
	left, _ := r.job.Remaining()
	slices.Reverse(left)
	proctree.SignalAll(left, syscall.SIGCONT)
}
