//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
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
			members, leave, err := joinFleet(ctx, s)
			defer leave()
			if err != nil {
				return err
			}
			gap, err := measureOutage(ctx, s.(consensusSystem), failure)
			if err != nil {
				return err
			}
			record(measure{"failover: " + failure.name, "%.0f ms"}, milliseconds(gap))
			if len(members) > 0 {
				record(measure{"lost leases: " + failure.name, "%.0f"}, float64(countLostLeases(members)))
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", failure.name, err)
		}
	}
	return nil
}

// joinFleet adds the members of -fleet, if s is berth. Each has its own connections, which a failover replaces.
func joinFleet(ctx context.Context, s system) (members []*lookupclient.Member, leave func(), _ error) {
	var clients []io.Closer
	leave = func() {
		for _, m := range members {
			m.Close() // it would outlive its client, and keep dialing during the next measurement
		}
		for _, c := range clients {
			_ = c.Close()
		}
	}
	b, isBerth := s.(*berth)
	for i := 0; isBerth && i < *fleet; i++ {
		own := *b
		if err := own.connect(ctx); err != nil {
			return members, leave, err
		}
		clients = append(clients, own.client)
		m, err := own.join(ctx, 4+i) // m1 to m3 are processes
		if err != nil {
			return members, leave, err
		}
		members = append(members, m)
	}
	return members, leave, nil
}

// countLostLeases waits until a lease from before the failover would have ended.
func countLostLeases(members []*lookupclient.Member) (lost int) {
	time.Sleep(defaultLease)
	for _, m := range members {
		lost += int(m.State().Lost)
	}
	return lost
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
