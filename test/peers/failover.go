//go:build linux

package main

import (
	"context"
	"fmt"
	"time"
)

// leaderFailure is a way in which a leader fails.
type leaderFailure struct {
	name   string
	inject func(p *processes, name string) error
}

var leaderFailures = []leaderFailure{{"`kill -9`", (*processes).kill}, {"a dead machine (SIGSTOP)", (*processes).pause}}

// measureFailovers runs one round for a system. Each failure gets a new cluster.
func measureFailovers(ctx context.Context, of contender, record recorder) error {
	for _, failure := range leaderFailures {
		err := of.start.with(ctx, failoverWriters, func(s system) error {
			gap, err := measureOutage(ctx, s.(consensusSystem), failure)
			if err == nil {
				record(measure{"failover: " + failure.name, "%.0f ms"}, milliseconds(gap))
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", failure.name, err)
		}
	}
	return nil
}

// measureOutage makes the leader fail under write load, and returns the time until a Place succeeds
// that began after the failure.
func measureOutage(ctx context.Context, s consensusSystem, failure leaderFailure) (time.Duration, error) {
	traffic, err := startTraffic(ctx, s, &keySource{})
	if err != nil {
		return 0, err
	}
	defer traffic.stop()
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	leader, err := s.Leader(ctx)
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	if err := failure.inject(s.Processes(), leader); err != nil {
		return 0, err
	}
	return traffic.untilNextPlacement(begin)
}
