package history

import (
	"cmp"
	"fmt"
	"time"
)

// Run is the first event of a history. It describes the run.
type Run struct {
	// Format is the version of the file format, at most [Format].
	Format int `json:"format"`
	// Scenario is the scenario's name. Workload and Faults list its parts.
	Scenario string   `json:"scenario"`
	Workload []string `json:"workload,omitempty"`
	Faults   []string `json:"faults,omitempty"`
	// Seed determines all random choices. Tier is 1 for the simulator, 2 for real processes, and 3
	// for processes in separate network namespaces.
	Seed uint64 `json:"seed"`
	Tier int    `json:"tier,omitempty"`
	// Started is the wall-clock time at the start of the run. It is informational.
	Started time.Time `json:"started,omitzero"`
	// Version, Commit, Go and Kernel describe the build and the machine. Mutant names the
	// deliberate bug in the build, if any.
	Version string `json:"version,omitempty"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go,omitempty"`
	Kernel  string `json:"kernel,omitempty"`
	Mutant  string `json:"mutant,omitempty"`
	// Command is a command line that repeats the run.
	Command string `json:"command,omitempty"`
	// Servers and Members are the names of the initial servers and members.
	Servers []string `json:"servers,omitempty"`
	Members []string `json:"members,omitempty"`
	// Bounds are the limits that the checkers enforce on this run.
	Bounds Bounds `json:"bounds,omitzero"`
	// ExpectedToFail marks a run that violates a guarantee on purpose. Such a run fails if the
	// checkers find nothing.
	ExpectedToFail bool `json:"expected_to_fail,omitempty"`
	// Breaks lists the checkers that may report the deliberate violation; at least one must. A
	// finding by any other checker is a bug. Empty means any checker.
	Breaks []string `json:"breaks,omitempty"`
}

// Bounds are the limits that the checkers enforce on a run. Durations are in nanoseconds. A zero
// bound is not checked.
type Bounds struct {
	// Progress is the time after healing within which each operation type must succeed again and
	// each server must respond.
	Progress int64 `json:"progress_ns,omitempty"`
	// Gap is the longest allowed time between two successful changes. It applies until the first
	// fault that is not [Fault.Orderly].
	Gap int64 `json:"gap_ns,omitempty"`
	// Outage is the time within which the calls on each route (see [RouteOf]) must succeed again, even
	// during a fault. Since format 11.
	Outage int64 `json:"outage_ns,omitempty"`
	// Goroutines and Descriptors limit leaks: how many more a server may have after the clients
	// have left than any server had before they arrived. Since format 4.
	Goroutines  int `json:"goroutines,omitempty"`
	Descriptors int `json:"descriptors,omitempty"`
}

func (r *Run) validate() error {
	if r.Format < 1 {
		return fmt.Errorf("invalid format version %d", r.Format)
	}
	if min(r.Bounds.Progress, r.Bounds.Gap, r.Bounds.Outage, int64(r.Bounds.Goroutines), int64(r.Bounds.Descriptors)) < 0 {
		return fmt.Errorf("bounds must not be negative")
	}
	return cmp.Or(
		checkRequired("scenario", r.Scenario),
		checkList("workload", r.Workload),
		checkList("faults", r.Faults),
		checkList("servers", r.Servers),
		checkList("members", r.Members),
		checkList("breaks", r.Breaks),
		checkLengths("version", r.Version, "commit", r.Commit, "go", r.Go, "kernel", r.Kernel,
			"mutant", r.Mutant, "command", r.Command),
	)
}

// The phases of a run.
const (
	// PhaseSteady runs the workload before the first fault.
	PhaseSteady = "steady"
	// PhaseFaults injects and heals faults.
	PhaseFaults = "faults"
	// PhaseHealed has no more faults. Everything must work again within [Bounds.Progress].
	PhaseHealed = "healed"
	// PhaseFinal reads everything one last time.
	PhaseFinal = "final"
	// PhaseTeardown stops the processes of the run.
	PhaseTeardown = "teardown"
)

// Phase marks the start of a phase of the run.
type Phase struct {
	Name string `json:"name"`
}

func (p *Phase) validate() error {
	switch p.Name {
	case PhaseSteady, PhaseFaults, PhaseHealed, PhaseFinal, PhaseTeardown:
		return nil
	}
	return fmt.Errorf("unknown phase %.40q", p.Name)
}

// Restored describes a new cluster that was restored from a saved state.
type Restored struct {
	// Index and Digest identify the saved state. Settled is its number of settled placements.
	Index   uint64 `json:"index"`
	Digest  string `json:"digest"`
	Settled int    `json:"settled"`
	// From and To are the recovery generations of the saved state and of the new cluster.
	From uint16 `json:"from"`
	To   uint16 `json:"to"`
	// Differs lists the differences between the new cluster and the saved state.
	Differs []string `json:"differs,omitempty"`
	// Epochs are the epochs of placements that the new cluster made. Member is their owner.
	Epochs []uint64 `json:"epochs,omitempty"`
	Member string   `json:"member,omitempty"`
}

func (r *Restored) validate() error {
	if r.Settled < 0 || len(r.Epochs) > listMax {
		return fmt.Errorf("invalid counts: %d placements, %d epochs", r.Settled, len(r.Epochs))
	}
	return cmp.Or(checkRequired("digest", r.Digest), checkList("differs", r.Differs), checkLengths("member", r.Member))
}

// Usage is the resource usage that a server reports.
type Usage struct {
	Server      string `json:"server"`
	Goroutines  int    `json:"goroutines"`
	Descriptors int    `json:"descriptors"`
	// Final is true for the sample taken after healing, when the clients have left, and false for
	// the sample taken before they arrived.
	Final bool `json:"final,omitempty"`
}

func (u *Usage) validate() error {
	if min(u.Goroutines, u.Descriptors) < 0 {
		return fmt.Errorf("counts must not be negative")
	}
	return checkRequired("server", u.Server)
}

// Lag is a time during which the machine did not run the test process. It ends with its event.
type Lag struct {
	Took int64 `json:"took_ns"`
}

func (l *Lag) validate() error {
	if l.Took <= 0 {
		return fmt.Errorf("invalid lag %d: must be positive", l.Took)
	}
	return nil
}

// Leaks counts what was left over after teardown.
type Leaks struct {
	Goroutines int `json:"goroutines"`
	Processes  int `json:"processes"`
	Namespaces int `json:"namespaces"`
	Mounts     int `json:"mounts"`
	Files      int `json:"files"`
	// What names some of the leaked resources.
	What []string `json:"what,omitempty"`
}

func (l *Leaks) validate() error {
	if min(l.Goroutines, l.Processes, l.Namespaces, l.Mounts, l.Files) < 0 {
		return fmt.Errorf("counts must not be negative")
	}
	return checkList("what", l.What)
}

// End is the last event of a completed run. A history without one was interrupted.
type End struct {
	// Error describes a failure of the test itself, if there was one.
	Error string `json:"error,omitempty"`
	// Timing reports that a slow machine can cause that failure. Since format 10.
	Timing bool `json:"timing,omitempty"`
}

func (e *End) validate() error { return checkLengths("error", e.Error) }
