package lookupclient

import (
	"sync"
	"time"
)

// leasePoller notices jumps of the lease clock, as after a suspend, for all lock sessions and
// members of a client. Timers do not follow such a jump, so the clock has to be polled. One goroutine
// and one read of BootClock per tick serve all leases, so an idle one costs almost no CPU.
//
// The goroutine runs only while there are leases. The zero value is ready to use.
type leasePoller struct {
	mu     sync.Mutex
	leases map[*incarnation]bool // true if the lease uses BootClock
	stop   chan struct{}         // stops the goroutine
}

// fence ends l when its lease expires, and returns when l has ended.
func (p *leasePoller) fence(l *incarnation, bootClock bool) {
	p.mu.Lock()
	if len(p.leases) == 0 {
		p.leases, p.stop = map[*incarnation]bool{}, make(chan struct{})
		go p.run(p.stop)
	}
	p.leases[l] = bootClock
	p.mu.Unlock()

	l.fence(time.Hour)

	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.leases, l)
	if len(p.leases) == 0 {
		close(p.stop)
	}
}

func (p *leasePoller) run(stop <-chan struct{}) {
	ticker := time.NewTicker(fenceTick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			p.poll(BootClock())
		case <-stop:
			return
		}
	}
}

// poll ends the leases that have expired. boot is a recent reading of BootClock.
func (p *leasePoller) poll(boot time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l, bootClock := range p.leases {
		if bootClock && boot < time.Duration(l.expiry.Load()) {
			continue
		}
		if l.remaining() <= 0 {
			l.cancel(ErrLeaseLost)
		}
	}
}
