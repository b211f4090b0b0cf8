// Package risk measures, from a history, what each fault has put at risk. A partition that heals before
// a lease has expired, or that no caller notices, cannot reveal a bug in that lease.
//
// The runner uses the measure to decide when a fault may end, and whether to repeat it. The checker
// "faults" and the report apply the same measure to the finished history.
package risk

import (
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

const (
	// Workload, in [history.Run.Workload], marks a run in which a fault counts only if it has reached
	// its [Goal].
	Workload = "risk"
	// WitnessPrefix starts the names of the callers that run on a server's own host. Only their
	// lookups are sure to reach an isolated server.
	WitnessPrefix = "witness-"
	// PinnedPrefix, followed by the name of a process, is the key or lock that the process never releases.
	PinnedPrefix = "kept-"
)

// Goal is a situation in which a bug would violate a guarantee.
type Goal int

const (
	// None is the goal of a fault that only needs to be injected.
	None Goal = iota
	// ExpiredLookup is a lookup at an isolated server whose read lease has ended, for a placement that
	// the other servers have removed.
	ExpiredLookup
	// DeposedLookup is a lookup at a server that still acts as the leader, for a placement that its
	// successor has made.
	DeposedLookup
	// IdentityHandover is an identity that gets a new owner while its owner is isolated.
	IdentityHandover
	// LockHandover is the same for a lock.
	LockHandover
	goals
)

// GoalOf returns the goal of a fault, given its name as in [history.Fault.Name].
func GoalOf(name string) Goal {
	kind, target, _ := strings.Cut(name, " ")
	switch nemesis.Kind(kind) {
	case nemesis.LagCut, nemesis.LagTransfer:
		return DeposedLookup
	case nemesis.Halve:
		return ExpiredLookup
	case nemesis.Cut, nemesis.CutPeers, nemesis.Mute, nemesis.Deaf, nemesis.Pause:
		return isolationGoals[nemesis.Target(target)]
	}
	return None
}

var isolationGoals = map[nemesis.Target]Goal{
	nemesis.Leader:   ExpiredLookup,
	nemesis.Follower: ExpiredLookup,
	nemesis.Minority: ExpiredLookup,
	nemesis.Member:   IdentityHandover,
	nemesis.Locker:   LockHandover,
}

// Exposure is what one injection of a fault has put at risk.
type Exposure struct {
	Fault history.Fault
	// From and To are the times between which the fault was fully in effect.
	From, To int64
	// Counts has the number of occurrences of each goal.
	Counts [goals]int
}

// Reached reports whether the fault has reached its goal.
func (e *Exposure) Reached() bool { return e.Counts[GoalOf(e.Fault.Name)] > 0 }

// String lists the counts that are not zero, or returns "nothing".
func (e *Exposure) String() string {
	var parts []string
	add := func(g Goal, noun, rest string) {
		if n := e.Counts[g]; n > 0 {
			parts = append(parts, english.Plural(n, noun, "")+" "+rest)
		}
	}
	add(ExpiredLookup, "lookup", "at an isolated server after its lease had ended")
	add(DeposedLookup, "lookup", "at a leader that already had a successor")
	add(IdentityHandover, "identity", "taken over from an isolated owner")
	add(LockHandover, "lock", "taken over from an isolated holder")
	if len(parts) == 0 {
		return "nothing"
	}
	return strings.Join(parts, ", ")
}
