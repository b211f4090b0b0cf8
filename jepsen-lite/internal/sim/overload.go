package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/workload"
)

const (
	// overloadEvery is the interval between seeds that start with an Overload fault. It is coprime
	// to the numbers of opening and closing scenes, so the fault precedes each of them in turn.
	overloadEvery = 17
	// overloadLatency is the highest Plan.Latency of such a seed. The fault requires a stable
	// leader, and the tail of a slower network can cause an election.
	overloadLatency = 2 * time.Millisecond

	// floodActivation is how long a member takes to activate a flooded identity. A member then
	// absorbs only 64 placements per second, which keeps the flood cheap to simulate.
	floodActivation = time.Second
	floodDuration   = 4 * time.Second
	// floodRecovery is how soon after the flood new placements must succeed. It covers the members'
	// backlog of up to 2.5 s, the client's backoff and the activation itself.
	floodRecovery = 6 * time.Second
)

// overloadScene returns an Overload fault at the given time for one seed in overloadEvery, and
// otherwise nil. It must come before all other faults, while the cluster is known to be healthy.
func (p *Plan) overloadScene(at time.Duration) []Fault {
	if p.Seed%overloadEvery != 0 {
		return nil
	}
	p.Latency = min(p.Latency, overloadLatency)
	return []Fault{{Kind: Overload, At: at, For: floodDuration}}
}

// hasOverload reports whether the plan has an Overload fault.
func (p *Plan) hasOverload() bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == Overload })
}

// overload floods the cluster with placements, and records a violation if the cluster does not
// shed them without harm.
func (w *world) overload(f Fault) {
	flood := workload.Flood{
		Client: w.clientConfig("c1"), Prefix: fmt.Sprint(f.At.Milliseconds()),
		Singles: 16, Batchers: 12 * w.Members, BatchSize: 32, Interval: 200 * time.Millisecond,
		Duration: f.For, Recovery: floodRecovery,
	}
	if err := flood.Run(context.Background()); err != nil {
		w.violation("overload check failed: %v", err)
	}
	w.t.Logf("overload: %v", &flood)
}
