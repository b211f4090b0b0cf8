//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
)

// measureUnplaced measures lookups of keys without an owner, which no read lease covers: with the
// fewest and the most callers on a fast disk, and with the fewest on a slow one.
func (c *comparison) measureUnplaced(ctx context.Context, of contender) error {
	fewest, most := slices.Min(c.callers), slices.Max(c.callers)
	onDisk := func(disk string, callers ...int) error {
		return of.start.with(ctx, most, func(s system) error {
			run := unplacedRun{comparison: c, system: s.(consensusSystem), disk: disk, record: c.figures.recorder(of.name)}
			return run.atLeaderAndFollower(ctx, slices.Compact(callers))
		})
	}
	if err := onDisk("fast disk", fewest, most); err != nil {
		return err
	}
	return withSlowDisk(func() error { return onDisk("2 ms syncs", fewest) })
}

// unplacedRun measures one cluster.
type unplacedRun struct {
	*comparison
	system consensusSystem
	disk   string
	record recorder
}

func (r unplacedRun) atLeaderAndFollower(ctx context.Context, callers []int) error {
	// The first placement waits until the cluster is ready.
	if err := r.system.Place(ctx, key(0)); err != nil {
		return err
	}
	name, err := r.system.Leader(ctx)
	if err != nil {
		return err
	}
	leader := slices.Index(serverNames, name)
	if err := r.at(ctx, "the leader", leader, callers); err != nil {
		return err
	}
	if err := r.at(ctx, "a follower", (leader+1)%len(serverNames), callers); err != nil {
		return err
	}
	if last, err := r.system.Leader(ctx); err != nil || last != name {
		return fmt.Errorf("%s did not stay the leader: got %q, error %v", name, last, err)
	}
	return nil
}

func (r unplacedRun) at(ctx context.Context, role string, server int, callers []int) error {
	client, closer, err := r.system.ClientOf(server)
	if err != nil {
		return err
	}
	defer closer.Close()
	var keys keySource
	for _, n := range callers {
		x, err := load(ctx, r.system.Processes(), n, 1, r.duration, func(ctx context.Context, _ int) error {
			key := keys.next()
			placed, err := client.IsPlaced(ctx, key)
			if placed {
				return fmt.Errorf("%s has an owner, but was never placed", key)
			}
			return err
		})
		if err != nil {
			return err
		}
		row := fmt.Sprintf("%s: unplaced key at %s, callers: %d", r.disk, role, n)
		r.record(measure{row + ", rate", "%.0f/s"}, x.perSecond)
		r.record(measure{row + ", CPU", "%.0f µs"}, 1000*milliseconds(x.cpu))
	}
	return nil
}
