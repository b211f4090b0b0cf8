//go:build linux

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// leaderFailure is a way in which a leader fails.
type leaderFailure struct {
	name   string
	inject func(p *processes, name string) error
}

var leaderFailures = []leaderFailure{{"`kill -9`", (*processes).kill}, {"a dead machine (SIGSTOP)", (*processes).pause}}

const (
	// failoverWriters callers write in a closed loop, from failoverWarmUp before the failure.
	failoverWriters = 64
	failoverWarmUp  = 2 * time.Second
	// probeInterval is the time between the calls that look for the end of the outage.
	probeInterval   = 10 * time.Millisecond
	failoverTimeout = 30 * time.Second
)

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
// that began after the failure. It starts one every probeInterval, so that the result does not depend
// on the client's backoff or timeout.
func measureOutage(ctx context.Context, s consensusSystem, failure leaderFailure) (time.Duration, error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, failoverWarmUp+failoverTimeout)
	defer cancel()
	var keys keySource
	var written atomic.Int64
	for range failoverWriters {
		calls.Go(func() {
			for ctx.Err() == nil {
				if s.Place(ctx, keys.next()) == nil {
					written.Add(1)
				} else {
					time.Sleep(probeInterval)
				}
			}
		})
	}
	time.Sleep(failoverWarmUp)
	leader, err := s.Leader(ctx)
	if err != nil {
		return 0, err
	}
	if n := written.Load(); n < failoverWriters {
		return 0, fmt.Errorf("no write load: %d writes succeeded in %v", n, failoverWarmUp)
	}
	begin, placed := time.Now(), make(chan time.Duration, 1)
	if err := failure.inject(s.Processes(), leader); err != nil {
		return 0, err
	}
	for {
		calls.Go(func() {
			if s.Place(ctx, keys.next()) == nil {
				select {
				case placed <- time.Since(begin):
				default:
				}
			}
		})
		select {
		case gap := <-placed:
			return gap, nil
		case <-ctx.Done():
			return 0, fmt.Errorf("no placement after the leader failed: %w", ctx.Err())
		case <-time.After(probeInterval):
		}
	}
}
