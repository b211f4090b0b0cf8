package lockjob

import (
	"slices"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// trapPhase lets the scripts that have a trap react to a lost lock, before the rest of the job gets SIGTERM.
//
// Such a script survives SIGTERM. If its step were interrupted and its trap lacks exit, it would continue, and
// publish what the step has left half done. So only the script gets SIGTERM, and its steps keep running.
// The other processes are suspended meanwhile. If they ran, they could take the script's exit for the end
// of their input. If they died, its steps could make that mistake.
//
// The phase ends when no such script has a step left. At the deadline berth kills those that do, so that
// their steps still have time to handle SIGTERM.
type trapPhase struct {
	deadline time.Time
	onKill   func(script proctree.Process)

	signaled map[proctree.ID]bool // the scripts that have had SIGTERM
	steps    map[proctree.ID]bool // their children at that time
}

func newTrapPhase(deadline time.Time, onKill func(proctree.Process)) *trapPhase {
	return &trapPhase{deadline: deadline, onKill: onKill, signaled: map[proctree.ID]bool{}, steps: map[proctree.ID]bool{}}
}

// advance sends the signals that are due, and reports whether the phase has ended.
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

// awaitedScripts returns the scripts with a trap that lack SIGTERM, or still have a step. It omits those
// below another, because they are part of its step.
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

// withoutCleanup omits what the scripts have started since their SIGTERM.
func (t *trapPhase) withoutCleanup(left []proctree.Process) []proctree.Process {
	scripts := slices.DeleteFunc(slices.Clone(left), func(p proctree.Process) bool { return !t.signaled[p.ID] })
	cleanup := slices.DeleteFunc(proctree.Children(left, scripts...), func(p proctree.Process) bool { return t.steps[p.ID] })
	return proctree.Outside(left, cleanup)
}

// hasSignaled reports whether the phase has sent SIGTERM to p.
func (t *trapPhase) hasSignaled(p proctree.Process) bool { return t.signaled[p.ID] }
