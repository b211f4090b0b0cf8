package proctree

import (
	"maps"
	"slices"
	"syscall"
	"time"
)

// Termination sends SIGTERM once to each of its targets. It spares the processes that may be part
// of the cleanup, such as the commands of a shell's trap.
type Termination struct {
	isTarget func(Process) bool
	isNew    func(Process) bool // it may have started after the first signal
	sent     map[ID]bool
}

func anyProcess(Process) bool { return true }
func noProcess(Process) bool  { return false }

// NewTermination returns a Termination of the given processes. It sends no signal yet.
func NewTermination(targets []Process) *Termination {
	t := &Termination{isTarget: noProcess, isNew: anyProcess, sent: map[ID]bool{}}
	t.Add(targets)
	return t
}

// NewFullTermination returns a Termination that spares no process, however late it starts.
func NewFullTermination() *Termination {
	t := NewTermination(nil)
	t.isTarget = anyProcess
	return t
}

// NewGroupTermination returns a Termination of the processes that a signal to berth's process group
// has certainly missed. That signal was sent no earlier than sentAt.
func (t *Tree) NewGroupTermination(list []Process, sentAt time.Time) *Termination {
	termination := NewTermination(t.MissedByGroupSignal(list, sentAt))
	termination.isNew = func(p Process) bool { return p.pid != t.pid && startedAfter(p, sentAt) }
	return termination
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

// Add makes more processes targets.
func (t *Termination) Add(targets []Process) {
	ids := map[ID]bool{}
	for _, p := range targets {
		ids[p.ID] = true
	}
	wasTarget := t.isTarget
	t.isTarget = func(p Process) bool { return ids[p.ID] || wasTarget(p) }
}

// Skip records that some processes have already had their SIGTERM.
func (t *Termination) Skip(ids map[ID]bool) { maps.Copy(t.sent, ids) }

// Spares reports whether p gets no SIGTERM because it has started too late.
func (t *Termination) Spares(p Process) bool { return !t.isTarget(p) && t.isNew(p) }

// Signal sends SIGTERM to the targets in list that have not had it. It resumes all suspended
// processes in list, so that they can exit.
func (t *Termination) Signal(list []Process) {
	due := slices.DeleteFunc(slices.Clone(list), func(p Process) bool { return !t.isDue(p) })
	for _, p := range due {
		t.sent[p.ID] = true
		if p.Idle {
			p.signalSuspended(syscall.SIGTERM)
		} else {
			p.Signal(syscall.SIGTERM)
		}
	}
	for _, p := range list {
		if p.Idle {
			p.Signal(syscall.SIGCONT)
		}
	}
}

// SignalTogether is like Signal, but no target runs until all have their SIGTERM. Otherwise a pipeline's
// reader could take its writer's death for the end of the data, before its own signal arrives.
func (t *Termination) SignalTogether(list []Process) {
	list = slices.Clone(list)
	for i, p := range list {
		if t.isDue(p) {
			p.Signal(syscall.SIGSTOP)
			list[i].Idle = true
		}
	}
	slices.Reverse(list) // a parent that resumed first could see its child suspended
	t.Signal(list)
}

// isDue reports whether p is a target that lacks its SIGTERM.
func (t *Termination) isDue(p Process) bool { return !t.sent[p.ID] && t.isTarget(p) }
