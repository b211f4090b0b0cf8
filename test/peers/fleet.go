//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// fleetParts lists what a round measures, in its order.
var fleetParts = []string{"rate", "idle", "kill", "stop", "rolling", "rolling-fast", "power", "partition", "crowd", "cold"}

// fleetVersions says which processes run the release of -earlier. The callers never do.
type fleetVersions struct {
	name                           string
	earlierServers, earlierMembers bool
}

var fleetSystems = []fleetVersions{
	{name: "berth"},
	{name: earlierName, earlierServers: true, earlierMembers: true},
	{name: "earlier-servers", earlierServers: true},
	{name: "earlier-members", earlierMembers: true},
}

func fleetSystemNames() (names []string) {
	for _, s := range fleetSystems {
		names = append(names, s.name)
	}
	return names
}

func (v fleetVersions) programs() (servers, members string) {
	servers, members = currentBerth(), binary(fleetProgram)
	if v.earlierServers {
		servers = earlierBerth()
	}
	if v.earlierMembers {
		members = filepath.Join(filepath.Dir(earlierBerth()), fleetProgram)
	}
	return servers, members
}

// fleetBenchmark measures three servers with many members, each with its own client and cache.
type fleetBenchmark struct {
	members, rounds int
	repeat          int           // how often a round injects each fault
	systems, parts  string        // comma-separated
	duration        time.Duration // of each rate
	settle          time.Duration // lets the members open the connections that they spread over time
	limit           time.Duration // of each wait for a recovery
	membersCPU      int
}

// run measures and prints all rounds. If one fails, the others continue.
func (c fleetBenchmark) run(ctx context.Context) error {
	c.systems = cmp.Or(c.systems, "berth")
	if err := cmp.Or(
		checkSelection("-operations", c.parts, fleetParts),
		checkSelection("-only", c.systems, fleetSystemNames()),
	); err != nil {
		return err
	}
	if c.systems != "berth" && !filepath.IsAbs(*earlier) {
		return fmt.Errorf("invalid -earlier %q: must be the absolute path of a berth binary", *earlier)
	}
	if c.repeat < 1 || c.limit <= 0 {
		return fmt.Errorf("invalid -repeat %d or -limit %v: must be positive", c.repeat, c.limit)
	}
	var err error
	if c.membersCPU, err = reserveCPU(ctx); err != nil {
		return err
	}
	var results figures
	var failures []error
	begin := time.Now()
	for round := range c.rounds {
		for _, s := range fleetSystems {
			if !selected(c.systems, s.name) || ctx.Err() != nil {
				continue
			}
			fmt.Fprintf(os.Stderr, "%.0f s: round %d of %d: %s\n", time.Since(begin).Seconds(), round+1, c.rounds, s.name)
			r := &fleetRound{fleetBenchmark: c, record: results.recorder(s.name)}
			if err := inTempDir(func(dir string) error { return r.run(ctx, dir, s) }); err != nil {
				fmt.Fprintln(os.Stderr, "  failed:", err)
				failures = append(failures, fmt.Errorf("round %d: %s: %w", round+1, s.name, err))
			}
		}
	}
	results.print(fleetSystemNames())
	return cmp.Or(errors.Join(failures...), ctx.Err())
}

// fleetRound is one round. All its parts share a cluster, because a large fleet takes long to join.
type fleetRound struct {
	fleetBenchmark
	cluster *berth
	program string // of the members
	fleet   *fleetMembers
	started int // members so far; each gets a new name
	record  recorder
	keys    keySource
	lost    int // leases that were already recorded
}

type fleetStep struct {
	part string // empty if all parts need the step
	run  func() error
}

func (r *fleetRound) run(ctx context.Context, dir string, versions fleetVersions) (err error) {
	var servers string
	servers, r.program = versions.programs()
	if r.cluster, err = startBerth(ctx, servers, dir, 0, nil); err != nil {
		return err
	}
	defer r.cluster.Close()
	if r.fleet, err = r.startMembers(ctx); err != nil {
		return err
	}
	defer func() { r.fleet.Close() }() // a cold start replaces it
	var rateWithout float64
	preparations := []fleetStep{
		{"", func() error { return r.command("join") }},
		{"rate", func() (err error) {
			ctxtime.Wait(ctx, r.settle)
			rateWithout, err = r.measureRate(ctx, "without caches")
			return err
		}},
		{"", func() error {
			err := r.command("cache")
			ctxtime.Wait(ctx, r.settle)
			return err
		}},
		{"idle", func() error { return r.measureIdle(ctx) }},
		{"rate", func() error {
			rate, err := r.measureRate(ctx, "with caches")
			if err == nil {
				r.record(measure{"rate with caches, of that without", "%.0f%%"}, 100*rate/rateWithout)
			}
			return err
		}},
		{"", func() error { return r.recordLostLeases("before any fault") }},
	}
	faults := []fleetStep{
		{"kill", func() error { return r.measureLeaderFailure(ctx, "SIGKILL", r.cluster.kill, r.restart) }},
		{"stop", func() error { return r.measureLeaderFailure(ctx, "SIGSTOP", r.cluster.pause, r.cluster.resume) }},
		{"rolling", func() error { return r.measureRollingRestart(ctx, "rolling restart, 5 s apart", 5*time.Second) }},
		{"rolling-fast", func() error { return r.measureRollingRestart(ctx, "rolling restart without pauses", 0) }},
		{"power", func() error { return r.measurePowerCut(ctx) }},
		{"partition", func() error { return r.measurePartition(ctx) }},
		{"crowd", func() error { return r.measureCrowd(ctx) }},
		{"cold", func() error { return r.measureColdStart(ctx) }},
	}
	for _, step := range append(preparations, slices.Repeat(faults, r.repeat)...) {
		if step.part != "" && !selected(r.parts, step.part) {
			continue
		}
		if err := cmp.Or(step.run(), ctx.Err(), r.cluster.checkRunning()); err != nil {
			return fmt.Errorf("%s: %w", cmp.Or(step.part, "preparation"), err)
		}
	}
	return nil
}

// startMembers starts a fleet that has not joined yet. Unless it fails, the caller must close that.
func (r *fleetRound) startMembers(ctx context.Context) (*fleetMembers, error) {
	m := &fleetMembers{count: r.members, first: r.started + 1}
	r.started += r.members
	if err := m.start(ctx, r.program, r.cluster, r.membersCPU); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

func (r *fleetRound) command(command string) error {
	_, err := r.fleet.execute(command)
	return err
}

func (r *fleetRound) measureRate(ctx context.Context, name string) (perSecond float64, err error) {
	s, err := load(ctx, r.cluster.processes, failoverWriters, 1, r.duration, func(ctx context.Context, _ int) error {
		return r.cluster.Place(ctx, r.keys.next())
	})
	if err == nil {
		r.record(measure{"placements " + name, "%.0f/s"}, s.perSecond)
	}
	return s.perSecond, err
}

// measureIdle records what the fleet costs without callers. The memory includes the placements of
// the part rate, if that is selected.
func (r *fleetRound) measureIdle(ctx context.Context) error {
	servers, members, begin := r.cluster.childCPU(), r.fleet.cpu(), time.Now()
	ctxtime.Wait(ctx, idleWindow)
	servers, members = r.cluster.childCPU()-servers, r.fleet.cpu()-members
	seconds := time.Since(begin).Seconds()
	r.record(measure{"idle: CPU of all servers, of a core", "%.2f%%"}, 100*servers.Seconds()/seconds)
	r.record(measure{"idle: CPU of all members, of a core", "%.2f%%"}, 100*members.Seconds()/seconds)
	r.record(measure{"idle: connections of each member", "%.1f"}, float64(r.fleet.sockets())/float64(r.members))

	leader, err := r.leader(ctx)
	if err != nil {
		return err
	}
	var followers []int64
	for _, name := range serverNames {
		if name != leader {
			followers = append(followers, r.cluster.resident(name))
		}
	}
	const mib = 1 << 20
	r.record(measure{"idle: memory of the leader", "%.0f MiB"}, float64(r.cluster.resident(leader))/mib)
	r.record(measure{"idle: memory of the larger follower", "%.0f MiB"}, float64(slices.Max(followers))/mib)
	return nil
}

// recordLostLeases records the leases that were lost since its last call.
func (r *fleetRound) recordLostLeases(name string) error {
	lost, err := r.fleet.execute("lost")
	if err != nil {
		return err
	}
	r.record(measure{name + ": leases lost", "%.0f"}, float64(lost-r.lost))
	r.lost = lost
	return nil
}

// leader waits until a server leads, and returns its name.
func (r *fleetRound) leader(ctx context.Context) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.limit)
	defer cancel()
	err = awaitReady(ctx, func(ctx context.Context) (err error) {
		name, err = r.cluster.Leader(ctx)
		return err
	})
	return name, err
}
