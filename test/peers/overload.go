//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	overloadFactor   = 10
	overloadClients  = 4
	overloadDuration = 10 * time.Second
)

// measureOverload finds the best rate of PlaceAll in a closed loop. It then offers a multiple of
// that rate, regardless of the responses, and prints how the cluster coped. Both loads run for the
// same time on a new cluster, because the rate depends on the number of identities.
func measureOverload(ctx context.Context) error {
	var keys keySource
	var best sample
	if err := withBerth(ctx, 3, func(b *berth) (err error) {
		size := b.BatchSize()
		best, err = load(ctx, b.processes, 2*batchCallers, size, overloadDuration, func(ctx context.Context, _ int) error {
			return b.PlaceAll(ctx, keys.take(size))
		})
		return err
	}); err != nil {
		return err
	}
	return withBerth(ctx, 3, func(b *berth) error {
		before, err := b.membership(ctx)
		if err != nil {
			return err
		}
		var clients []*lookupclient.Client
		for range overloadClients {
			c, err := b.open()
			if err != nil {
				return err
			}
			defer c.Close()
			clients = append(clients, c)
		}
		offered, served := flood(ctx, clients, &keys, overloadFactor*best.perSecond)
		begin := time.Now()
		if err := b.Place(ctx, keys.next()); err != nil {
			return fmt.Errorf("place after the overload: %w", err)
		}
		recovery := time.Since(begin)
		after, err := b.membership(ctx)
		if err != nil {
			return err
		}
		fmt.Println("| best rate | offered | served | of the best rate | first Place afterwards |\n|--:|--:|--:|--:|--:|")
		fmt.Printf("| %.0f | %.0f | %.0f | %.0f%% | %.0f ms |\n",
			best.perSecond, offered, served, 100*served/best.perSecond, milliseconds(recovery))
		if !slices.Equal(before, after) {
			return errors.New("a member lost its lease or the leader changed")
		}
		return nil
	})
}

// membership returns the leader's term and the incarnations of the live members.
func (b *berth) membership(ctx context.Context) ([]uint64, error) {
	read, err := b.leaderRead(ctx)
	if err != nil {
		return nil, err
	}
	members, err := b.members(ctx)
	list := []uint64{read.GetTerm()}
	for _, m := range members {
		if m.State == apiv1.Member_LIVE {
			list = append(list, m.Incarnation)
		}
	}
	return list, err
}

// flood starts PlaceAll calls at a fixed rate of identities per second, and cancels those that are
// unfinished after overloadDuration. It returns the rates that it offered and that were placed.
func flood(ctx context.Context, clients []*lookupclient.Client, keys *keySource, rate float64) (offered, served float64) {
	// Create the identities first, so that the load generator takes little CPU time from the cluster.
	const size = lookupclient.BatchMax
	batches := make([][]placement.Identity, int(rate*overloadDuration.Seconds()/size)+1)
	for i := range batches {
		batches[i] = identities(confirmedKind, keys.take(size))
	}
	runtime.GC()

	ctx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	var placed atomic.Int64
	sent, begin := 0, time.Now()
	for i := 0; i < len(batches) && time.Since(begin) < overloadDuration && ctx.Err() == nil; i++ {
		time.Sleep(time.Until(begin.Add(time.Duration(float64(sent) / rate * float64(time.Second)))))
		calls.Go(func() {
			if placeAll(ctx, clients[i%len(clients)], batches[i]) == nil {
				placed.Add(size)
			}
		})
		sent += size
	}
	seconds := time.Since(begin).Seconds()
	offered, served = float64(sent)/seconds, float64(placed.Load())/seconds
	cancel()
	calls.Wait()
	return offered, served
}
