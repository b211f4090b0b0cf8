package lockjob

import (
	"slices"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// trapPhase is the first phase of stopping a job that has lost its lock. It lets the shell scripts that trap
// SIGTERM react, before the rest of the job gets SIGTERM. A step of a script is a child process that the
// script had when it got the signal.
//
// A script with a trap survives SIGTERM, and continues after the trap unless the trap calls exit. If berth
// also interrupted the script's current step, the script could go on to publish what that step has left half
// done. So only the script gets SIGTERM, and its steps keep running.
//
// Meanwhile berth suspends the job's other processes, because they may share a pipe with the script. If they
// kept running, they could mistake the script's exit for the regular end of their input. If they died, the
// script's steps could make the same mistake.
//
// The phase ends when no such script has a step left. At the deadline, berth kills the scripts that still
// have steps, so that those steps still have time to handle SIGTERM in the next phase.
type trapPhase struct {
	deadline time.Time
	onKill   func(script proctree.Process)

	signaled map[proctree.ID]bool // the scripts that have had SIGTERM
	steps    map[proctree.ID]bool // the children that those scripts had at that time
}

func newTrapPhase(deadline time.Time, onKill func(proctree.Process)) *trapPhase {
	return &trapPhase{deadline: deadline, onKill: onKill, signaled: map[proctree.ID]bool{}, steps: map[proctree.ID]bool{}}
}

// advance sends the signals that are due, and reports whether the phase has ended. left lists the processes
// of the job that are still running.
func (t *trapPhase) advance(left []proctree.Process) (ended bool) {
	work := t.withoutCleanup(left)
	scripts := t.awaitedScripts(work)
	if len(scripts) == 0 {
		return true
	}
	proctree.SignalAll(proctree.Outside(work, scripts), syscall.SIGSTOP)
	for _, script := range scripts {
		switch {
		case !t.signaled[script.ID]:
			t.terminate(script, work)
		case time.Now().After(t.deadline):
			script.Signal(syscall.SIGKILL)
			t.onKill(script)
		}
	}
	return false
}

// terminate sends SIGTERM to a script, and records its steps.
func (t *trapPhase) terminate(script proctree.Process, work []proctree.Process) {
	t.signaled[script.ID] = true
	for _, step := range proctree.Children(work, script) {
		t.steps[step.ID] = true
	}
	script.Signal(syscall.SIGTERM)
	script.Signal(syscall.SIGCONT)
}

// awaitedScripts returns the scripts that keep the phase going: those with a trap that have not had SIGTERM
// yet, and those that have had it and still have a step. It omits a script that descends from another such
// script, because the inner script is part of the outer script's step.
func (t *trapPhase) awaitedScripts(work []proctree.Process) (scripts []proctree.Process) {
	for _, p := range work {
		lacksSignal := !t.signaled[p.ID] && p.IsShellWithTrap()
		hasStep := t.signaled[p.ID] && len(proctree.Children(work, p)) > 0
		if lacksSignal || hasStep {
			scripts = append(scripts, p)
		}
	}
	notBelow := proctree.Outside(work, proctree.Children(work, scripts...))
	return slices.DeleteFunc(scripts, func(p proctree.Process) bool { return !slices.Contains(notBelow, p) })
}

// withoutCleanup returns left without the processes that the scripts have started since their SIGTERM, and
// without the descendants of those. Such processes are the cleanup that a trap runs, so the phase neither
// suspends them nor waits for them.
func (t *trapPhase) withoutCleanup(left []proctree.Process) []proctree.Process {
	scripts := slices.DeleteFunc(slices.Clone(left), func(p proctree.Process) bool { return !t.signaled[p.ID] })
	cleanup := slices.DeleteFunc(proctree.Children(left, scripts...), func(p proctree.Process) bool { return t.steps[p.ID] })
	return proctree.Outside(left, cleanup)
}

// hasSignaled reports whether the phase has sent SIGTERM to p.
func (t *trapPhase) hasSignaled(p proctree.Process) bool { return t.signaled[p.ID] }
