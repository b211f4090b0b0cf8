//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/ctxtime"
)

// measureFreezes prints the time from the SIGSTOP of a member with a short lease until another copy's
// router has had its key served. The caller waits for each request, so one hangs at the frozen member.
func measureFreezes(ctx context.Context, rounds int) error {
	if rounds < 1 {
		return fmt.Errorf("invalid -rounds %d: must be at least 1", rounds)
	}
	ctx, cancel := context.WithTimeout(ctx, incidentsTimeout)
	defer cancel()
	shortSetups := []setup{{false, shortLease}, {true, shortLease}}
	times := make([][]time.Duration, len(shortSetups))
	all, running := errgroup.WithContext(ctx) // the times are mostly waiting
	for i, s := range shortSetups {
		all.Go(func() error {
			return s.withCluster(running, func(b *berth) (err error) {
				times[i], err = s.timeFreezes(running, b, rounds)
				return err
			})
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	fmt.Printf("| A frozen member's key is served, %d rounds | Least | Median | Most |\n|---|--:|--:|--:|\n", rounds)
	for i, s := range shortSetups {
		t := slices.Sorted(slices.Values(times[i]))
		fmt.Printf("| %v | %.2f s | %.2f s | %.2f s |\n", s, t[0].Seconds(), t[rounds/2].Seconds(), t[rounds-1].Seconds())
	}
	return nil
}

// timeFreezes freezes one copy of a new application in each round.
func (s setup) timeFreezes(ctx context.Context, b *berth, rounds int) ([]time.Duration, error) {
	keepaliveInterval := s.lease / 4
	times := make([]time.Duration, rounds)
	for i := range times {
		err := s.withApp(ctx, b, func(a *app) error {
			// The rounds freeze the member at evenly spread times after its last keepalive.
			ctxtime.Wait(ctx, keepaliveInterval*time.Duration(i)/time.Duration(rounds))
			begin := time.Now()
			err := a.loseMachine(ctx)
			times[i] = time.Since(begin)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%v: %w", s, err)
		}
	}
	return times, nil
}
