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
//	the lock is lost                a script with a trap             first, in a [trapPhase]
//	                                any other                        after that phase, as below
//	NoNewCommands                   any                              at once
//	any other stop                  running at the stop              at once
//
// Parents and children get SIGTERM together, because a parent may wait for its children, and a pipeline's
// reader must not outlive its writer. The processes that start later are spared, because they may be
// the cleanup.
//
// Linux does not say when a signal was sent, and has start times only in steps of 10 ms. So a step
// that began just before the signal looks like the first command of a trap. The late SIGTERM leaves
// such a command all of its time, and still lets the shell that waits for a step run its trap.
type terminator struct {
	runner          *Runner
	noticedAt       time.Time // at most signalLatency after the signal
	groupTerminated bool

	traps       *trapPhase
	termination *proctree.Termination // nil until the first call of signal after that phase
	sentLate    bool
	isReprieved bool // the late SIGTERM has a target
	reported    bool // OnNewCommand has been called
}

func (r *Runner) newTerminator(ctx context.Context) *terminator {
	t := &terminator{runner: r, noticedAt: time.Now()}
	t.traps = newTrapPhase(t.noticedAt.Add(r.Grace/2), r.noteKilledScript)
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
		if lost && !t.groupTerminated && !t.traps.advance(left) {
			return
		}
		t.termination = t.chooseTargets(left)
		t.termination.Skip(t.traps.signaled) // a second SIGTERM would run a trap again
		if lost && !t.groupTerminated {
			t.termination.SignalTogether(left)
		}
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
	case t.runner.NoNewCommands:
		return proctree.NewFullTermination()
	case slices.ContainsFunc(left, t.traps.hasSignaled): // its trap may already have started commands
		return proctree.NewTermination(t.traps.withoutCleanup(left))
	case t.groupTerminated:
		return t.runner.job.NewGroupTermination(left, t.noticedAt.Add(-signalLatency))
	}
	return proctree.NewTreeTermination(left)
}

func (r *Runner) noteKilledScript(script proctree.Process) {
	pid := formatPIDs(proctree.PIDs([]proctree.Process{script}))
	// A blocked output must not delay the stop.
	go r.Logf("note: killed a script%s whose step outlasted half of --grace, so its trap may not have finished; "+
		"start such a step with & and wait, and let the trap stop it", pid)
}
