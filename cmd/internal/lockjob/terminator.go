package lockjob

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// reprieveMax limits the time between the late SIGTERM and SIGKILL.
const reprieveMax = time.Second

// terminator decides which processes of a stopped job get SIGTERM from berth, and when.
//
//	Case                            Process                          SIGTERM
//	berth's group has had SIGTERM   in that group                    none: it would end the cleanup
//	                                outside, older than the signal   at once
//	                                outside, about as old            after the grace, with a reprieve
//	the lock is lost                any                              once its parent has exited
//	NoNewCommands                   any                              at once
//	any other stop                  running at the stop              at once
//
// After a signal, parents and children get SIGTERM together, because a shell runs its trap only after
// its current command has exited. The processes that start later are spared, because they may be the
// cleanup.
//
// A lost lock must not make a step fail under a script that still runs. If its trap lacks exit, the script
// would go on to publish what the step has left half done.
//
// Linux does not say when a signal was sent, and has start times only in steps of 10 ms. So a step
// that began just before the signal looks like the first command of a trap. The late SIGTERM leaves
// such a command all of its time, and still lets the shell that waits for a step run its trap.
type terminator struct {
	runner          *Runner
	noticedAt       time.Time // at most signalLatency after the signal
	groupTerminated bool

	termination   *proctree.Termination // nil until the first call of signal
	isParentFirst bool
	sentLate      bool
	isReprieved   bool // the late SIGTERM has a target
	reported      bool // OnNewCommand has been called
}

func (r *Runner) newTerminator(ctx context.Context) *terminator {
	t := &terminator{runner: r, noticedAt: time.Now()}
	t.groupTerminated = !r.NoNewCommands && r.groupWasTerminated(ctx)
	return t
}

// groupWasTerminated reports whether berth has received SIGTERM together with its process group.
//
// SIGINT to the group does not count. If a command handles that signal and exits, bash runs the next
// one, and berth cannot tell that from a cleanup.
func (r *Runner) groupWasTerminated(ctx context.Context) bool {
	since := time.Now().Add(-groupSignalAgeMax)
	if !canceledBy(ctx, syscall.SIGTERM) {
		r.job.StopWitness(since)
		return false
	}
	r.sleep(groupLatency)
	return r.job.StopWitness(since) == syscall.SIGTERM
}

// signal sends the signals that are due to the processes that are left.
func (t *terminator) signal(left []proctree.Process, lost bool) {
	r := t.runner
	if t.termination == nil {
		t.isParentFirst = lost && !t.groupTerminated
		t.termination = t.chooseTargets(left)
	}
	if t.isParentFirst {
		left = proctree.Roots(left)
	}
	t.termination.Signal(left)
	if !t.reported && slices.ContainsFunc(left, t.termination.Spares) {
		t.reported = true
		go r.OnNewCommand() // a blocked output must not delay SIGKILL
	}
}

// reprieves reports whether SIGKILL waits for the late SIGTERM, if the grace ended so long ago. The
// next call of signal sends that SIGTERM.
func (t *terminator) reprieves(left []proctree.Process, sinceGrace time.Duration) bool {
	if !t.groupTerminated || t.termination == nil {
		return false
	}
	if !t.sentLate {
		t.sentLate = true
		missed := t.runner.job.MissedByGroupSignal(left, t.noticedAt)
		t.isReprieved = slices.ContainsFunc(missed, t.termination.Spares)
		t.termination.Add(missed)
	}
	return t.isReprieved && sinceGrace < min(t.runner.Grace/10, reprieveMax)
}

func (t *terminator) chooseTargets(left []proctree.Process) *proctree.Termination {
	switch {
	case t.runner.NoNewCommands || t.isParentFirst:
		return proctree.NewFullTermination()
	case t.groupTerminated:
		return t.runner.job.NewGroupTermination(left, t.noticedAt.Add(-signalLatency))
	}
	return proctree.NewTreeTermination(left)
}
