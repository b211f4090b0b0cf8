package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	overloadFactor   = 10
	overloadClients  = 4
	overloadDuration = 10 * time.Second
)

// measureOverload finds the best rate of PlaceAll in a closed loop. It then offers a multiple of
// that rate, regardless of the responses, and prints how the cluster coped.
func measureOverload(ctx context.Context) error {
	return withBerth(ctx, 3, func(b *berth) error {
		var keys keySource
		size := b.BatchSize()
		best, err := load(ctx, b.processes, 2*batchCallers, size, overloadDuration/2, func(ctx context.Context, _ int) error {
			return b.PlaceAll(ctx, keys.take(size))
		})
		if err != nil {
			return err
		}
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
		fmt.Printf("| %.0f | %.0f | %.0f | %.0f%% | %.0f ms |\n", best.perSecond, offered, served, 100*served/best.perSecond, milliseconds(recovery))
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
	ctx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	var placed atomic.Int64
	size, sent, begin := lookupclient.BatchMax, 0, time.Now()
	for ; time.Since(begin) < overloadDuration && ctx.Err() == nil; sent += size {
		time.Sleep(time.Until(begin.Add(time.Duration(float64(sent) / rate * float64(time.Second)))))
		c := clients[sent/size%len(clients)]
		calls.Go(func() {
			if placeAll(ctx, c, confirmedKind, keys.take(size)) == nil {
				placed.Add(int64(size))
			}
		})
	}
	seconds := time.Since(begin).Seconds()
	offered, served = float64(sent)/seconds, float64(placed.Load())/seconds
	cancel()
	calls.Wait()
	return offered, served
}
