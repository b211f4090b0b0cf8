package proctree

import (
	"slices"
	"syscall"
	"time"
)

// Termination sends SIGTERM once to each of its targets. It spares the processes that may be part
// of the cleanup, such as the commands of a shell's trap.
type Termination struct {
	isTarget func(Process) bool
	sent     map[ID]bool
}

// NewTermination returns a Termination of the given processes. It sends no signal yet.
func NewTermination(targets []Process) *Termination {
	ids := map[ID]bool{}
	for _, p := range targets {
		ids[p.ID] = true
	}
	return &Termination{isTarget: func(p Process) bool { return ids[p.ID] }, sent: map[ID]bool{}}
}

// NewTreeTermination is like NewTermination for the list of a whole tree, and also covers the
// processes that have started since that list was read. Call Signal immediately.
func NewTreeTermination(list []Process) *Termination {
	t := NewTermination(list)
	wasListed := t.isTarget
	mayCleanUp := slices.ContainsFunc(list, func(p Process) bool { return (p.caught | p.ignored).has(syscall.SIGTERM) })
	newest, now := lastPID(), time.Now()
	t.isTarget = func(p Process) bool {
		predatesSignal := p.pid <= newest && !startedAfter(p, now) // start times are coarse, and pids wrap
		return wasListed(p) || predatesSignal || !mayCleanUp
	}
	return t
}

// Signal sends SIGTERM to the targets in list that have not had it. It resumes all suspended
// processes in list, so that they can exit.
func (t *Termination) Signal(list []Process) {
	for _, p := range list {
		if !t.sent[p.ID] && t.isTarget(p) {
			t.sent[p.ID] = true
			p.Signal(syscall.SIGTERM)
		}
		if p.Idle {
			p.Signal(syscall.SIGCONT)
		}
	}
}
