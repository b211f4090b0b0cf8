package proctree

import "syscall"

// Termination sends SIGTERM once to each of a fixed set of processes. It spares those that start
// later, because they may be part of the cleanup, such as the commands of a shell's trap.
type Termination struct {
	pending map[ID]bool
}

// NewTermination returns a Termination of the given processes. It sends no signal yet.
func NewTermination(targets []Process) *Termination {
	t := &Termination{pending: map[ID]bool{}}
	for _, p := range targets {
		t.pending[p.ID] = true
	}
	return t
}

// Signal sends SIGTERM to the targets in list that have not had it. It resumes all suspended
// processes in list, so that they can exit.
func (t *Termination) Signal(list []Process) {
	for _, p := range list {
		if t.pending[p.ID] {
			delete(t.pending, p.ID)
			p.Signal(syscall.SIGTERM)
		}
		if p.Idle {
			p.Signal(syscall.SIGCONT)
		}
	}
}
