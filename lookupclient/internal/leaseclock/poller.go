package leaseclock

import (
	"sync"
	"time"

	"github.com/berth/berth/internal/bootclock"
)

// pollInterval bounds how long it takes to notice a clock jump, for example after a suspend.
const pollInterval = 50 * time.Millisecond

// Poller notices jumps of the lease clock, as after a suspend, for all lock sessions and
// members of a client. Timers do not follow such a jump, so the clock has to be polled. One goroutine
// and one read of the boot clock per tick serve all leases, so an idle one costs almost no CPU.
//
// The goroutine runs only while there are leases. The zero value is ready to use.
type Poller struct {
	mu     sync.Mutex
	leases map[*Lease]bool // true if the lease uses the boot clock
	stop   chan struct{}   // stops the goroutine
}

// Enforce ends l when it expires, and returns when l has ended.
func (p *Poller) Enforce(l *Lease, bootClock bool) {
	p.mu.Lock()
	if len(p.leases) == 0 {
		p.leases, p.stop = map[*Lease]bool{}, make(chan struct{})
		go p.run(p.stop)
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
		close(p.stop)
	}
}

func (p *Poller) run(stop <-chan struct{}) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			p.poll(bootclock.Now())
		case <-stop:
			return
		}
	}
}

// poll ends the leases that have expired. boot is a recent reading of the boot clock.
func (p *Poller) poll(boot time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l, bootClock := range p.leases {
		if bootClock && boot < l.Expiry() {
			continue
		}
		l.EndIfExpired()
	}
}
