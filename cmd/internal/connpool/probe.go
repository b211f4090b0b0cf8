package connpool

import (
	"sync"
	"time"

	"github.com/berth/berth/internal/relay"
)

const (
	// ProbesDefault is the usual value of [Pool.Probes].
	ProbesDefault = 50
	// probeTimeout is how long a probe waits for the service to close its half.
	probeTimeout = time.Second
)

// probeBudget decides which connections end in a probe instead of being reused. It counts for each
// status, because a service's mistakes are mostly in its rare responses. It is safe for concurrent use.
type probeBudget struct {
	mu       sync.Mutex
	byStatus map[int]*probeCount // a status has three digits
}

type probeCount struct {
	since  time.Time
	recent int // responses since then
	passed int
}

// claim reports whether a response with this status needs a probe.
func (b *probeBudget) claim(status, perSecond int, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byStatus == nil {
		b.byStatus = map[int]*probeCount{}
	}
	count := b.byStatus[status]
	if count == nil {
		count = &probeCount{}
		b.byStatus[status] = count
	}
	if now.Sub(count.since) >= time.Second {
		count.since, count.recent = now, 0
	}
	count.recent++
	return count.recent <= perSecond || count.passed < perSecond
}

func (b *probeBudget) recordPass(status int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.byStatus[status].passed++
}

// probe closes c, and pauses reuse if the service sends anything more. On a reused connection, such
// bytes could not be told from the next response.
func (p *Pool) probe(c *conn, status int) {
	defer c.close()
	if relay.CloseWrite(c.socket) == nil { // this frees the service's thread
		_ = c.socket.SetReadDeadline(time.Now().Add(probeTimeout))
		_, _ = c.in.Peek(1)
	}
	if c.in.Buffered() > 0 {
		p.pause(errStrayBytes)
	} else {
		p.probes.recordPass(status)
	}
}
