//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// An idle cluster is measured for idleWindow, from idleWarmUp after its start.
	idleWarmUp = 2 * time.Second
	idleWindow = 5 * time.Second
	// ownerLease is the default lease of berth's members. etcd's sessions get the same.
	ownerLease = 5 * time.Second

	steadyRate = 100 // new keys a second
	// keyLifetime is the members' idle timeout. It is the shortest one for which berth batches
	// releases as it does for a timeout of minutes.
	keyLifetime = 10 * time.Second
	// releaseDelayMax is how long after keyLifetime a member may begin a release.
	releaseDelayMax = time.Second
	// lifeWindow is in whole seconds, so that it has as many releases as placements.
	lifeWindow = 4 * time.Second
)

var (
	idleCPU       = measure{"idle: CPU of servers and owners, of a core", "%.2f%%"}
	idleWakeUps   = measure{"idle: wake-ups of servers and owners", "%.0f/s"}
	idleEntries   = measure{"idle: log entries", "%.1f/s"}
	steadyLatency = measure{"100 a second: place, p50", "%.2f ms"}
	steadyTail    = measure{"100 a second: place, p99", "%.2f ms"}
	steadyCPU     = measure{"100 a second: CPU for a placement", "%.2f ms"}
	lifeEntries   = measure{"100 a second: log entries in a key's life", "%.2f"}
	lifeCPU       = measure{"100 a second: CPU for a key's life", "%.2f ms"}
)

// ordinarySystem is a system with three more processes that hold leases: the owners of its keys.
type ordinarySystem interface {
	system
	keyFinder
	// Retire is called when a key has reached keyLifetime. It releases the key, unless the owner does.
	Retire(ctx context.Context, key string) error
	// LogIndex returns the index of a recent log entry, without writing one.
	LogIndex(ctx context.Context) (uint64, error)
}

// measureIdle measures the servers and owners while there are no calls.
func measureIdle(ctx context.Context, s ordinarySystem, record recorder) error {
	ctxtime.Wait(ctx, idleWarmUp)
	first, err := s.LogIndex(ctx)
	if err != nil {
		return err
	}
	p := s.Processes()
	cpu, wakeUps, begin := p.childCPU(), p.wakeUps(), time.Now()
	ctxtime.Wait(ctx, idleWindow)
	cpu, wakeUps = p.childCPU()-cpu, p.wakeUps()-wakeUps
	seconds := time.Since(begin).Seconds()
	last, err := s.LogIndex(ctx)
	if err != nil {
		return err
	}
	if err := p.checkRunning(); err != nil {
		return err
	}
	record(idleCPU, 100*cpu.Seconds()/seconds)
	record(idleWakeUps, float64(wakeUps)/seconds)
	record(idleEntries, float64(last-first)/seconds)
	return nil
}

// measureSteady places new keys at steadyRate, regardless of the responses. Until the first key reaches
// keyLifetime, the cluster only places. Later it releases as many keys as it places, so the cost of
// that period, divided by its placements, is the cost of a key's life.
func measureSteady(ctx context.Context, s ordinarySystem, record recorder) error {
	// These are numbers of keys, which also count the time.
	const (
		lifetime   = int(steadyRate * keyLifetime / time.Second)
		delayMax   = int(steadyRate * releaseDelayMax / time.Second)
		placeFirst = steadyRate
		placeEnd   = lifetime
		lifeFirst  = lifetime + delayMax + steadyRate/2
		lifeEnd    = lifeFirst + int(steadyRate*lifeWindow/time.Second)
	)
	latencies := make([]time.Duration, lifeEnd)
	cpu, index := map[int]time.Duration{}, map[int]uint64{}
	calls, running := errgroup.WithContext(ctx)
	begin := time.Now()
	for n := 0; n <= lifeEnd && ctxtime.Wait(running, time.Until(begin.Add(time.Duration(n)*time.Second/steadyRate))); n++ {
		if slices.Contains([]int{placeFirst, placeEnd, lifeFirst, lifeEnd}, n) {
			var err error
			cpu[n] = s.Processes().cpu()
			if index[n], err = s.LogIndex(running); err != nil {
				calls.Go(func() error { return err })
			}
		}
		if n == lifeEnd {
			break
		}
		calls.Go(func() error {
			at := time.Now()
			err := s.Place(running, key(int64(n)))
			latencies[n] = time.Since(at)
			return err
		})
		if n >= lifetime {
			// Half an interval later, because a real release does not coincide with a placement.
			calls.Go(func() error {
				time.Sleep(time.Second / steadyRate / 2)
				return s.Retire(running, key(int64(n-lifetime)))
			})
		}
	}
	if err := cmp.Or(calls.Wait(), ctx.Err(), s.Processes().checkRunning()); err != nil {
		return err
	}
	if err := checkReleased(ctx, s, lifeEnd-lifetime-delayMax-steadyRate, lifeEnd-1); err != nil {
		return err
	}
	placing := latencies[placeFirst:placeEnd]
	slices.Sort(placing)
	record(steadyLatency, milliseconds(placing[len(placing)/2]))
	record(steadyTail, milliseconds(placing[len(placing)*99/100]))
	record(steadyCPU, milliseconds(cpu[placeEnd]-cpu[placeFirst])/float64(placeEnd-placeFirst))
	record(lifeEntries, float64(index[lifeEnd]-index[lifeFirst])/float64(lifeEnd-lifeFirst))
	record(lifeCPU, milliseconds(cpu[lifeEnd]-cpu[lifeFirst])/float64(lifeEnd-lifeFirst))
	return nil
}

// checkReleased returns an error unless the newest key has an owner, and every tenth key up to old has none.
func checkReleased(ctx context.Context, s ordinarySystem, old, newest int) error {
	if placed, err := s.IsPlaced(ctx, key(int64(newest))); err != nil || !placed {
		return cmp.Or(err, fmt.Errorf("key %d was released early", newest))
	}
	for n := old; n >= 0; n -= 10 {
		if placed, err := s.IsPlaced(ctx, key(int64(n))); err != nil || placed {
			return cmp.Or(err, fmt.Errorf("key %d was not released in time", n))
		}
	}
	return nil
}
