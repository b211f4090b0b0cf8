package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// measureGrowth prints how time and memory grow with identities and with members, and how long the
// largest member takes to leave.
func measureGrowth(ctx context.Context, identities int) error {
	fmt.Println("| identities | placed per second | leader's memory | lookups per second |\n|--:|--:|--:|--:|")
	if err := withBerth(ctx, 3, func(b *berth) error { return growIdentities(ctx, b, identities) }); err != nil {
		return err
	}
	fmt.Println("\n| members | placed per second | CPU per placement | leader's memory |\n|--:|--:|--:|--:|")
	for _, members := range []int{3, 100, 1000} {
		if err := withBerth(ctx, 0, func(b *berth) error { return growMembers(ctx, b, members) }); err != nil {
			return err
		}
	}
	fmt.Println("\n| activations of one member | heap for each | time to place | time to leave |\n|--:|--:|--:|--:|")
	return withBerth(ctx, 0, func(b *berth) error { return leave(ctx, b, min(identities, 1_000_000)) })
}

// withBerth calls f with a new cluster.
func withBerth(ctx context.Context, members int, f func(*berth) error) error {
	return inTempDir(func(dir string) error {
		b, err := startBerth(ctx, dir, members)
		if err != nil {
			return err
		}
		defer b.Close()
		return f(b)
	})
}

// fill places n new identities in batches.
func (b *berth) fill(ctx context.Context, kind string, keys *keySource, n int) (sample, error) {
	batches := make(chan []string)
	go func() {
		defer close(batches)
		for ; n > 0 && ctx.Err() == nil; n -= b.BatchSize() {
			batches <- keys.take(b.BatchSize())
		}
	}()
	defer func() {
		for range batches { // stops the goroutine after an error
		}
	}()
	return load(ctx, b.processes, batchCallers, b.BatchSize(), 0, func(ctx context.Context, _ int) error {
		batch, ok := <-batches
		if !ok {
			return errExhausted
		}
		return placeAll(ctx, b.client, identities(kind, batch))
	})
}

func (b *berth) leaderMemory(ctx context.Context) (string, error) {
	leader, err := b.Leader(ctx)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d MiB", b.resident(leader)>>20), nil
}

// growIdentities grows one cluster in steps of ten. The identities are settled on place, so the
// members need no memory for them.
func growIdentities(ctx context.Context, b *berth, most int) error {
	var keys, lookups keySource
	for n := min(100_000, most); n <= most; n *= 10 {
		placed, err := b.fill(ctx, onPlaceKind, &keys, n-int(keys.used.Load()))
		if err != nil {
			return err
		}
		found, err := load(ctx, b.processes, 512, 1, 2*time.Second, func(ctx context.Context, _ int) error {
			const stride = 1_000_003 // a prime, so that consecutive lookups are far apart
			_, err := b.client.Lookup(ctx, placement.Identity{Kind: onPlaceKind, Key: key(lookups.used.Add(stride)%int64(n) + 1)})
			return err
		})
		if err != nil {
			return err
		}
		memory, err := b.leaderMemory(ctx)
		if err != nil {
			return err
		}
		fmt.Printf("| %d | %.0f | %s | %.0f |\n", n, placed.perSecond, memory, found.perSecond)
	}
	return nil
}

// join starts a member in this process. It has its own connection to the leader.
func (b *berth) join(ctx context.Context, n int) (*lookupclient.Member, error) {
	return b.client.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(fmt.Sprint("m", n)), Address: fmt.Sprintf("m%d.invalid:1", n),
		Kinds: map[string]lookupclient.Kind{confirmedKind: {}},
	})
}

func growMembers(ctx context.Context, b *berth, members int) error {
	for n := range members {
		m, err := b.join(ctx, n)
		if err != nil {
			return err
		}
		defer m.Close()
	}
	placed, err := b.fill(ctx, confirmedKind, &keySource{}, 100_000)
	if err != nil {
		return err
	}
	memory, err := b.leaderMemory(ctx)
	fmt.Printf("| %d | %.0f | %.0f µs | %s |\n", members, placed.perSecond, 1000*milliseconds(placed.cpu), memory)
	return err
}

// leave gives one member n activations and has it leave. Leave fails if the member loses its lease.
func leave(ctx context.Context, b *berth, n int) error {
	m, err := b.join(ctx, 0)
	if err != nil {
		return err
	}
	defer m.Close()
	heap, begin := liveHeap(), time.Now()
	if _, err := b.fill(ctx, confirmedKind, &keySource{}, n); err != nil {
		return err
	}
	placing := time.Since(begin)
	heap = liveHeap() - heap
	begin = time.Now()
	if err := m.Leave(ctx); err != nil {
		return err
	}
	fmt.Printf("| %d | %d bytes | %.1f s | %.1f s |\n", n, heap/int64(n), placing.Seconds(), time.Since(begin).Seconds())
	return nil
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
