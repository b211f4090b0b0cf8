//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// failoverWriters callers write in a closed loop, from failoverWarmUp before a failure.
	failoverWriters = 64
	failoverWarmUp  = 2 * time.Second
	// probeInterval is the time between the calls that look for the end of an outage.
	probeInterval   = 10 * time.Millisecond
	failoverTimeout = 30 * time.Second
)

// traffic places new keys while servers fail. Besides its writers, it starts a probe every
// probeInterval, so that the length of an outage does not depend on the client's backoff or timeout.
type traffic struct {
	ctx    context.Context
	cancel context.CancelFunc
	calls  sync.WaitGroup

	mu     sync.Mutex
	probes []probe // those that succeeded, in the order of their ends
}

type probe struct{ begin, end time.Time }

// startTraffic returns after failoverWarmUp. Unless it fails, the caller must call stop.
func startTraffic(ctx context.Context, c client, keys *keySource) (*traffic, error) {
	ctx, cancel := context.WithCancel(ctx)
	t := &traffic{ctx: ctx, cancel: cancel}
	var written atomic.Int64
	for range failoverWriters {
		t.calls.Go(func() {
			for ctx.Err() == nil {
				if c.Place(ctx, keys.next()) == nil {
					written.Add(1)
				} else {
					time.Sleep(probeInterval)
				}
			}
		})
	}
	t.calls.Go(func() {
		for ctxtime.Wait(ctx, probeInterval) {
			t.calls.Go(func() { t.probe(c, keys.next()) })
		}
	})
	ctxtime.Wait(ctx, failoverWarmUp)
	if n := written.Load(); n < failoverWriters {
		t.stop()
		return nil, fmt.Errorf("no write load: %d writes succeeded in %v", n, failoverWarmUp)
	}
	return t, nil
}

func (t *traffic) stop() {
	t.cancel()
	t.calls.Wait()
}

func (t *traffic) probe(c client, key string) {
	begin := time.Now()
	if c.Place(t.ctx, key) != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.probes = append(t.probes, probe{begin, time.Now()})
}

func (t *traffic) succeeded() []probe {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.probes // its elements never change
}

// untilNextPlacement waits for the success of a probe that begins from now on, and returns the time
// from since to that success. An earlier probe may have been committed before the failure.
func (t *traffic) untilNextPlacement(since time.Time) (time.Duration, error) {
	now := time.Now()
	for time.Since(now) < failoverTimeout && ctxtime.Wait(t.ctx, probeInterval) {
		probes := t.succeeded()
		if i := slices.IndexFunc(probes, func(p probe) bool { return p.begin.After(now) }); i >= 0 {
			return probes[i].end.Sub(since), nil
		}
	}
	return 0, fmt.Errorf("no placement in %v", time.Since(now).Round(time.Second))
}

// longestWait returns the longest time from any moment after since until the success of a probe that
// began after that moment.
func (t *traffic) longestWait(since time.Time) (longest time.Duration) {
	waitingSince := since
	for _, p := range t.succeeded() {
		if p.begin.After(waitingSince) {
			longest = max(longest, p.end.Sub(waitingSince))
			waitingSince = p.begin
		}
	}
	return longest
}
