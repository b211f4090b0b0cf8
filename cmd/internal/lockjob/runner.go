package lockjob

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

const (
	// pollInterval is how often berth lists the processes of a job that it stops or suspends.
	pollInterval = 20 * time.Millisecond
	// signalLatency is how long berth waits for its own copy of a signal that may have been sent to
	// the whole process group. The command can exit before that copy arrives.
	signalLatency = 200 * time.Millisecond
	// groupLatency is how long berth waits for its process group to get a signal that berth has
	// received. timeout(1) and systemd signal their own child first.
	groupLatency = 50 * time.Millisecond
	// groupSignalAgeMax is how much earlier than berth's copy that signal may have been noticed. An
	// older signal is unrelated.
	groupSignalAgeMax = time.Second
	// killTimeout is how long a process may take to exit after SIGKILL.
	killTimeout = time.Second
	// survivorInterval replaces pollInterval after killTimeout, because that wait has no limit.
	survivorInterval = 500 * time.Millisecond
)

// Lock is the part of a lookupclient.Lock that a [Runner] uses.
type Lock interface {
	Context() context.Context
	Check() error
}

// Runner runs a command only while a lock is held. The job is the command and every process that it
// starts, directly or not.
//
// A Runner takes over the signal handling, the standard files and the children of the whole
// process, so a process can run only one, and tests have to use the berth binary.
type Runner struct {
	// Lock is the lock that the job runs under.
	Lock Lock
	// Grace is the time between SIGTERM and SIGKILL.
	Grace time.Duration
	// NoNewCommands sends SIGTERM also to the processes that a job starts after its stop.
	NoNewCommands bool
	// OnNewCommand is called once, on its own goroutine, if such a process is spared.
	OnNewCommand func()
	// OnBackgroundSteps is called once, on its own goroutine, if the command leaves steps to wait for.
	// pids is a suffix for a message.
	OnBackgroundSteps func(pids string)
	// Logf prints a note for the user.
	Logf func(format string, args ...any)

	job       *proctree.Tree
	signals   chan os.Signal
	forwarded bool // the command was sent a signal that may have made it exit
	suspended bool // berth has suspended the job and itself
	overdue   bool // the lock was lost while berth was suspended, so there is no time for the grace
}

// SurvivorsError reports that the lock was lost and that berth could not kill all of the job. Such
// a process belongs to another user, as under sudo, or is blocked in the kernel.
type SurvivorsError struct{ pids []int }

// Error names the processes.
func (e *SurvivorsError) Error() string {
	return "the job is still running and cannot be killed" + formatPIDs(e.pids)
}

// formatPIDs returns a suffix for a message. pids is empty if /proc hides the processes.
func formatPIDs(pids []int) string {
	if len(pids) == 0 {
		return ""
	}
	return fmt.Sprintf(" (pids %v)", pids[:min(len(pids), 10)])
}

// Run runs cmd and returns its exit status as a shell reports it. If berth receives a stop signal,
// the lock is lost, or a signal may have ended the command, Run stops the whole job before it
// returns. Otherwise it waits for the job, except for its daemons. The error is ctx's, that of starting
// cmd, or a [*SurvivorsError].
func (r *Runner) Run(ctx context.Context, cmd *exec.Cmd) (status int, err error) {
	runtime.LockOSThread() // see proctree.Start
	defer runtime.UnlockOSThread()
	ctx, r.signals = catchSignals(ctx)
	defer ignoreSuspendSignals()
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if r.job, err = proctree.Start(cmd, "BERTH_LOCK_RUN"); err != nil {
		return 0, cmp.Or(ctx.Err(), err) // Ctrl-C can kill a guard that is still starting
	}
	ignoreReservedSignals()
	r.startWitness()
	switch r.supervise(ctx) {
	case jobMustStop:
		err = r.stop(ctx)
	case jobHasLeftovers:
		if mustStop := r.awaitSteps(ctx); mustStop {
			err = r.stop(ctx)
			if err == nil && r.job.Status == 0 { // that status would claim that the steps have finished
				err = ctx.Err()
			}
		}
	}
	return r.job.Status, err
}

func (r *Runner) startWitness() {
	if !r.NoNewCommands { // otherwise every process gets SIGTERM, whatever the group has had
		r.job.StartWitness()
	}
}

// jobState is the result of supervise.
type jobState int

const (
	jobHasExited    jobState = iota // no process is left
	jobHasLeftovers                 // the command has exited by itself, and other processes run
	jobMustStop
)

// supervise handles signals while the command runs.
func (r *Runner) supervise(ctx context.Context) jobState {
	var settled <-chan time.Time // set when the command has exited and left processes behind
	for {
		select {
		case <-ctx.Done():
			return jobMustStop
		case <-r.Lock.Context().Done():
			return jobMustStop
		case sig := <-r.signals:
			r.handleOrSuspend(ctx, sig)
		case <-settled:
			if r.forwarded || diedOfSignal(r.job.Status) || ctx.Err() != nil || r.Lock.Check() != nil {
				return jobMustStop
			}
			return jobHasLeftovers
		}
		if !r.job.Exited {
			continue
		}
		if _, running := r.job.Remaining(); !running {
			return jobHasExited
		}
		if settled == nil {
			settled = time.After(signalLatency)
		}
	}
}

// handleOrSuspend is like handle, for a job that is not being stopped or suspended.
func (r *Runner) handleOrSuspend(ctx context.Context, sig os.Signal) {
	if isSuspendSignal(sig) {
		r.suspend(ctx)
	} else {
		r.handle(sig)
	}
}

// diedOfSignal reports whether an exit status is what a shell uses for a death by a signal.
func diedOfSignal(status int) bool { return status > 128 && status <= 128+proctree.SignalMax }

// handle handles a signal other than a stop signal. It drops suspend signals.
func (r *Runner) handle(sig os.Signal) {
	switch {
	case sig == syscall.SIGCHLD:
		r.job.Reap()
	case sig == syscall.SIGCONT:
		r.resume()
	case !isSuspendSignal(sig):
		r.forwarded = r.forwarded || sig != syscall.SIGWINCH
		_ = r.job.SignalCommand(sig.(syscall.Signal)) // fails for another user's command
	}
}

// sleep handles signals for the duration d.
func (r *Runner) sleep(d time.Duration) {
	for done := time.After(d); ; {
		select {
		case sig := <-r.signals:
			r.handle(sig)
		case <-done:
			return
		}
	}
}

// stop sends SIGTERM to the processes that the job has now, and SIGKILL to all after the grace. If
// the terminal has signaled the job, it first gets the grace to exit by itself. stop returns
// when no process is left. It gives up only if the lock is lost, because berth renews the lock while
// it waits.
//
// A terminator chooses the processes that get SIGTERM.
func (r *Runner) stop(ctx context.Context) error {
	fromTerminal := sentByTerminal(ctx)
	terminator := r.newTerminator(ctx)
	var termAt time.Time // zero: in the first round
	if fromTerminal {
		termAt = time.Now().Add(r.Grace)
	}
	noted := false
	for interval := pollInterval; ; r.sleep(interval) {
		left, running := r.job.Remaining()
		if !running {
			return nil
		}
		now, lost := time.Now(), r.Lock.Check() != nil
		lostBeforeTerm := lost && now.Before(termAt)
		if termAt.IsZero() || lostBeforeTerm {
			termAt = now
		}
		elapsed := now.Sub(termAt)
		isTimeUp := elapsed >= r.Grace
		if isTimeUp && !lost { // after a loss, the next holder starts soon
			isTimeUp = !terminator.reprieves(left, elapsed-r.Grace)
		}
		skipsGrace := r.overdue || (lost && r.suspended)
		switch {
		case isTimeUp || skipsGrace:
			proctree.SignalAll(left, syscall.SIGKILL)
		case elapsed >= 0:
			terminator.signal(left, lost)
		}
		if elapsed <= r.Grace+killTimeout {
			continue
		}
		if interval == survivorInterval { // SIGKILL had its time, even if berth itself was delayed
			if lost {
				return &SurvivorsError{proctree.PIDs(left)}
			}
			if !noted {
				noted = true
				go r.Logf("note: the job cannot be killed%s; keeping the lock until it exits", formatPIDs(proctree.PIDs(left)))
			}
		}
		interval = survivorInterval
	}
}
