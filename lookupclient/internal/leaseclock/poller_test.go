package leaseclock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/bootclock"
)

func TestPoller(t *testing.T) {
	for name, bootClock := range map[string]bool{"BootClock": true, "custom clock": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reads, jump atomic.Int64
				start := bootclock.Now()
				now := func() time.Duration {
					reads.Add(1)
					return start + time.Duration(jump.Load())
				}
				var p Poller
				var fences sync.WaitGroup
				short, long := New(t.Context(), 1, now, start, time.Hour), New(t.Context(), 2, now, start, 3*time.Hour)
				fences.Go(func() { p.Enforce(short, bootClock) })
				fences.Go(func() { p.Enforce(long, bootClock) })
				time.Sleep(10 * time.Second)
				if bootClock && reads.Load() > 4 {
					t.Errorf("two idle leases read the clock %d times", reads.Load())
				}

				jump.Store(int64(2 * time.Hour)) // as after a suspend, which no timer notices
				if bootClock {
					p.poll(t.Context(), now())
				} else {
					time.Sleep(pollInterval + 1)
				}
				if !errors.Is(context.Cause(short.ctx), ErrLost) || long.ctx.Err() != nil {
					t.Errorf("after the jump: expired lease %v, valid lease %v", context.Cause(short.ctx), context.Cause(long.ctx))
				}
				long.cancel(errClosed)
				fences.Wait() // synctest fails if the poller's goroutine stays
			})
		})
	}
}

// The poller sleeps until the earliest expiry, also if that belongs to a later lease.
func TestPoller_SleepsOnBootClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sleeps, until atomic.Int64
		resume := make(chan struct{})
		sleepUntil = func(ctx context.Context, at time.Duration) error {
			sleeps.Add(1)
			until.Store(int64(at))
			select {
			case <-resume:
			case <-ctx.Done():
			}
			return nil
		}
		defer func() { sleepUntil = bootclock.SleepUntil }()
		start := bootclock.Now()
		now := func() time.Duration { return start }
		var p Poller
		var short *Lease
		for i, ttl := range []time.Duration{3 * time.Hour, time.Hour} {
			short = New(t.Context(), 1, now, start, ttl)
			go p.Enforce(short, true)
			time.Sleep(time.Minute)
			if sleeps.Load() != int64(i+1) || time.Duration(until.Load()) != short.Expiry() {
				t.Fatalf("got %d sleeps, the last until %d; want %d, until %d", sleeps.Load(), until.Load(), i+1, short.Expiry())
			}
		}
		short.expiry.Store(int64(start)) // the boot clock cannot be advanced
		resume <- struct{}{}
		synctest.Wait()
		if cause := context.Cause(short.ctx); !errors.Is(cause, ErrLost) {
			t.Errorf("after a suspend: got %v, want ErrLost", cause)
		}
	})
}
