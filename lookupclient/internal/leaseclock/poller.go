package leaseclock

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/berth/berth/internal/bootclock"
	"github.com/berth/berth/internal/ctxtime"
)

// pollInterval bounds how long it takes to notice a clock jump, for example after a suspend.
const pollInterval = 50 * time.Millisecond

// Poller notices jumps of the lease clock, as after a suspend, for all lock sessions and
// members of a client. Go's timers do not follow such a jump. One goroutine therefore sleeps on the boot
// clock until the earliest expiry. It polls if a lease has another clock, or the kernel has no such timer.
//
// The goroutine runs only while there are leases. The zero value is ready to use.
type Poller struct {
	mu     sync.Mutex
	leases map[*Lease]bool    // true if the lease uses the boot clock
	stop   context.CancelFunc // stops the goroutine
	next   time.Duration      // when the goroutine checks again, by the boot clock; zero while it polls
}

// Enforce ends l when it expires, and returns when l has ended.
func (p *Poller) Enforce(l *Lease, bootClock bool) {
	p.mu.Lock()
	if len(p.leases) == 0 {
		p.leases = map[*Lease]bool{}
		p.startLocked()
	} else if checkTime(l, bootClock) < p.next {
		p.stop()
		p.startLocked()
	}
	p.leases[l] = bootClock
	p.mu.Unlock()

	for !l.EndIfExpired() {
		select {
		case <-time.After(l.Remaining()):
		case <-l.ctx.Done():
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.leases, l)
	if len(p.leases) == 0 {
		p.stop()
	}
}

// sleepUntil is a variable so that tests can simulate a suspend.
var sleepUntil = bootclock.SleepUntil

func (p *Poller) startLocked() {
	ctx, stop := context.WithCancel(context.Background())
	p.stop, p.next = stop, 0
	go func() {
		for ctxtime.Wait(ctx, pollInterval) {
			if next := p.poll(ctx, bootclock.Now()); next > 0 && sleepUntil(ctx, next) == nil {
				p.poll(ctx, bootclock.Now())
			}
		}
	}()
}

// checkTime returns the reading of the boot clock before which l cannot expire.
func checkTime(l *Lease, bootClock bool) time.Duration {
	if !bootClock {
		return 0
	}
	return l.Expiry()
}

// poll ends the leases that have expired, and returns the time of the next check. boot is a recent
// reading of the boot clock.
func (p *Poller) poll(ctx context.Context, boot time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil {
		return 0 // next belongs to another goroutine
	}
	p.next = math.MaxInt64
	for l, bootClock := range p.leases {
		at := checkTime(l, bootClock)
		if boot >= at {
			l.EndIfExpired()
		}
		p.next = min(p.next, at)
	}
	return p.next
}
