//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// sample is the result of one measurement.
type sample struct {
	perSecond float64
	p50, p99  time.Duration // of one call
	cpu       time.Duration // of all processes, per operation
}

func (s sample) rate() float64 { return s.perSecond }

// operation is one call. caller numbers the concurrent callers from 0.
type operation func(ctx context.Context, caller int) error

// errExhausted stops a caller that has no more work.
var errExhausted = errors.New("no more work")

const warmUpMax = 500 * time.Millisecond

// load runs op in a closed loop on each caller. It warms up for a fifth of duration, at most
// warmUpMax, and then measures for duration. If duration is zero, it measures until op returns
// errExhausted. size is the number of operations in one call.
func load(ctx context.Context, p *processes, callers, size int, duration time.Duration, op operation) (sample, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	latencies := make([][]time.Duration, callers)
	cpu, begin := p.cpu(), time.Now().Add(min(duration/5, warmUpMax))
	end := begin.Add(duration)
	var calls atomic.Int64 // including the warm-up, as the CPU time does
	var tasks sync.WaitGroup
	for i := range callers {
		tasks.Go(func() {
			n := int64(0)
			defer func() { calls.Add(n) }()
			for at := time.Now(); duration == 0 || at.Before(end); n++ {
				if err := op(ctx, i); err != nil {
					if err != errExhausted {
						cancel(err)
					}
					return
				}
				now := time.Now()
				if now.After(begin) {
					latencies[i] = append(latencies[i], now.Sub(at))
				}
				at = now
			}
		})
	}
	tasks.Wait()
	elapsed := time.Since(begin)
	cpu = p.cpu() - cpu
	all := slices.Concat(latencies...)
	if err := context.Cause(ctx); err != nil || len(all) == 0 {
		return sample{}, cmp.Or(err, fmt.Errorf("no call finished in %v", duration))
	}
	slices.Sort(all)
	return sample{
		perSecond: float64(len(all)*size) / elapsed.Seconds(), p50: all[len(all)/2], p99: all[len(all)*99/100],
		cpu: cpu / time.Duration(calls.Load()*int64(size)),
	}, nil
}

// keySource hands out keys that were not used before.
type keySource struct{ used atomic.Int64 }

func (s *keySource) next() string { return key(s.used.Add(1)) }

func (s *keySource) take(n int) []string {
	keys, last := make([]string, n), s.used.Add(int64(n))
	for i := range keys {
		keys[i] = key(last - int64(i))
	}
	return keys
}

// key returns the nth key, in the shape of a UUID. It avoids package fmt, whose cost would be a
// large part of a lookup's.
func key(n int64) string {
	const digits = "0123456789abcdef"
	b := []byte("00000000-0000-4000-8000-000000000000")
	for i := range 8 {
		b[7-i] = digits[uint32(n*2654435761)>>(4*i)&15]
	}
	for i := range 12 {
		b[35-i] = digits[n>>(4*i)&15]
	}
	return string(b)
}

func median[T any, V cmp.Ordered](list []T, value func(T) V) V {
	var values []V
	for _, x := range list {
		values = append(values, value(x))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
