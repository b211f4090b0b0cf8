//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// growthNames lists the tables of measureGrowth.
var growthNames = []string{"identities", "members", "leave"}

// measureGrowth prints how time and memory grow with identities and with members, and how long the
// largest member takes to leave. tables selects among growthNames.
func measureGrowth(ctx context.Context, identities int, members []int, tables string) error {
	if err := checkSelection("-operations", tables, growthNames); err != nil {
		return err
	}
	if selected(tables, "identities") {
		fmt.Println("| identities | placed per second | leader's memory | lookups per second | during a snapshot |\n|--:|--:|--:|--:|--:|")
		if err := withBerth(ctx, 3, func(b *berth) error { return growIdentities(ctx, b, identities) }); err != nil {
			return err
		}
		fmt.Println()
	}
	if selected(tables, "members") {
		fmt.Println("| members | placed per second | CPU per placement | of the leader | of the client and members | leader's memory |\n" +
			"|--:|--:|--:|--:|--:|--:|")
		for _, n := range members {
			if err := withBerth(ctx, 0, func(b *berth) error { return growMembers(ctx, b, n, min(identities, 100_000)) }); err != nil {
				return err
			}
		}
		fmt.Println()
	}
	if !selected(tables, "leave") {
		return nil
	}
	fmt.Println("| activations of one member | heap for each | time to place | time to leave |\n|--:|--:|--:|--:|")
	return withBerth(ctx, 0, func(b *berth) error { return leave(ctx, b, min(identities, 1_000_000)) })
}

// withBerth calls f with a new cluster.
func withBerth(ctx context.Context, members int, f func(*berth) error) error {
	return inTempDir(func(dir string) error {
		b, err := startBerth(ctx, binary("berth"), dir, members, demoMember)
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
		outside, during, err := b.lookupRates(ctx, func(ctx context.Context, _ int) error {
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
		disturbed := ""
		if len(during) > 0 {
			disturbed = fmt.Sprintf("%.0f", median(during, sample.rate))
		}
		fmt.Printf("| %d | %.0f | %s | %.0f | %s |\n", n, placed.perSecond, memory, median(outside, sample.rate), disturbed)
	}
	return nil
}

// lookupRates measures lookup until it has three samples during which no server took a snapshot. It
// returns the others too.
func (b *berth) lookupRates(ctx context.Context, lookup operation) (outside, during []sample, err error) {
	const disturbedMax = 100
	for len(outside) < 3 {
		before := b.snapshots()
		x, err := load(ctx, b.processes, 512, 1, 2*time.Second, lookup)
		if err != nil {
			return nil, nil, err
		}
		unfinished := slices.ContainsFunc(before, func(path string) bool { return strings.HasSuffix(path, ".tmp") })
		if !unfinished && slices.Equal(before, b.snapshots()) {
			outside = append(outside, x)
		} else if during = append(during, x); len(during) == disturbedMax {
			return nil, nil, fmt.Errorf("a snapshot was in progress during %d measurements of lookups", disturbedMax)
		}
	}
	return outside, during, nil
}

// snapshots returns the paths of all servers' snapshots. One in progress has the suffix .tmp.
func (b *berth) snapshots() []string {
	paths, _ := filepath.Glob(filepath.Join(b.dir, "*", "snapshots", "*")) // the pattern is valid
	return paths
}

// join starts a member in this process. It has its own connection to the leader.
func (b *berth) join(ctx context.Context, n int) (*lookupclient.Member, error) {
	return b.client.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(fmt.Sprint("m", n)), Address: fmt.Sprintf("m%d.invalid:1", n),
		Kinds: map[string]lookupclient.Kind{confirmedKind: {}},
	})
}

// joinAll starts n members, several at a time. After an error, it returns those that have joined.
func (b *berth) joinAll(ctx context.Context, n int) (members []*lookupclient.Member, err error) {
	var mu sync.Mutex
	var started atomic.Int64
	_, err = load(ctx, b.processes, 32, 1, 0, func(ctx context.Context, _ int) error {
		i := int(started.Add(1))
		if i > n {
			return errExhausted
		}
		m, err := b.join(ctx, i)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			members = append(members, m)
		}
		return err
	})
	return members, err
}

func growMembers(ctx context.Context, b *berth, members, identities int) error {
	joined, err := b.joinAll(ctx, members)
	for _, m := range joined {
		defer m.Close()
	}
	if err != nil {
		return err
	}
	leader, err := b.Leader(ctx)
	if err != nil {
		return err
	}
	var keys keySource
	leaderPID := b.running[leader].PID()
	leaderCPU, ownCPU := cpuOf(leaderPID), cpuOf(os.Getpid())
	placed, err := b.fill(ctx, confirmedKind, &keys, identities)
	if err != nil {
		return err
	}
	n := time.Duration(keys.used.Load())
	leaderCPU, ownCPU = (cpuOf(leaderPID)-leaderCPU)/n, (cpuOf(os.Getpid())-ownCPU)/n
	if now, err := b.Leader(ctx); err != nil || now != leader {
		return cmp.Or(err, fmt.Errorf("the leader changed from %s to %s during the measurement", leader, now))
	}
	fmt.Printf("| %d | %.0f | %.0f µs | %.0f µs | %.0f µs | %d MiB |\n", members, placed.perSecond,
		1000*milliseconds(placed.cpu), 1000*milliseconds(leaderCPU), 1000*milliseconds(ownCPU), b.resident(leader)>>20)
	return nil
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
