//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/internal/testing/slowdisk"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

var (
	slowPlaceRate    = measure{"2 ms syncs: place, one caller, rate", "%.0f/s"}
	slowPlaceLatency = measure{"2 ms syncs: place, one caller, p50", "%.2f ms"}
	slowMoveLatency  = measure{"2 ms syncs: move, p50", "%.2f ms"}
)

// measureSlowSyncs measures one caller's placements, and berth's moves, on a new cluster with a slow disk.
func measureSlowSyncs(ctx context.Context, of contender, duration time.Duration, record recorder) error {
	return withSlowDisk(func() error {
		return of.start.with(ctx, 1, func(s system) error {
			var keys keySource
			// The first placement waits until the cluster is ready.
			if err := s.Place(ctx, keys.next()); err != nil {
				return err
			}
			placed, err := load(ctx, s.Processes(), 1, 1, duration, func(ctx context.Context, _ int) error {
				return s.Place(ctx, keys.next())
			})
			if err != nil {
				return err
			}
			if placed.p50 < slowdisk.Delay {
				return fmt.Errorf("a placement took %v, so it did not wait for a delayed sync", placed.p50)
			}
			record(slowPlaceRate, placed.perSecond)
			record(slowPlaceLatency, milliseconds(placed.p50))
			b, ok := s.(*berth)
			if !ok {
				return nil
			}
			moved, err := measureMoves(ctx, b, keys.next(), duration)
			if err == nil {
				record(slowMoveLatency, milliseconds(moved.p50))
			}
			return err
		})
	})
}

// measureMoves places a key, and then moves it back and forth between two members.
func measureMoves(ctx context.Context, b *berth, key string, duration time.Duration) (sample, error) {
	id := placement.Identity{Kind: confirmedKind, Key: key}
	p, _, err := b.client.Place(ctx, id)
	if err != nil {
		return sample{}, err
	}
	return load(ctx, b.processes, 1, 1, duration, func(ctx context.Context, _ int) (err error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		to := placement.MemberID("m1")
		if p.Member == to {
			to = "m2"
		}
		if p, err = b.client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: to}); err == nil && p.Member != to {
			err = fmt.Errorf("a move to %s ended on %s", to, p.Member)
		}
		return err
	})
}
