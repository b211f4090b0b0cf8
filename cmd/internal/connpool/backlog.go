package connpool

import (
	"sync"
	"time"
)

// stallTime also limits the connections that a long poll costs, to one in each such period.
const stallTime = idleTimeout / 2

// Backlog keeps reused connections from starving new ones. Many services give a thread to each
// connection until it closes. If they have no thread left, a new connection waits.
//
// A slow request on a new connection looks the same. So the backlog counts as stalled only if no
// new connection gets a response, while a much later request does, or a connection stays idle.
// Each waiting connection then gets a turn: the pool closes one other connection for it.
//
// The zero value is ready to use. It is safe for concurrent use.
type Backlog struct {
	mu      sync.Mutex
	waiting int       // new connections without a response
	recent  int       // those of them that were opened since the last stall
	stalls  uint64    // how many there have been
	stalled time.Time // when the last one was
	turns   int       // connections that the pool has yet to close
	since   time.Time // of the last response or stall, or when the first connection began to wait
}

// Enter records a request on a new connection. Call leave once, when it has a response or has failed.
func (b *Backlog) Enter() (leave func(responded bool)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == 0 {
		b.since = time.Now()
	}
	b.waiting++
	b.recent++
	stalls := b.stalls
	return func(responded bool) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.waiting--
		if b.stalls == stalls {
			b.recent--
		}
		b.turns = min(b.turns, b.waiting)
		if responded {
			b.since = time.Now()
		}
	}
}

// claimTurn reports whether the caller must close its connection, which the service was free to
// serve at the given time.
func (b *Backlog) claimTurn(free time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.turns == 0 && b.waiting > 0 && free.Sub(b.since) >= stallTime {
		b.turns = max(b.recent, 1) // the others have had turns, so most are slow requests
		b.recent = 0
		b.stalls++
		b.since = time.Now()
		b.stalled = b.since
	}
	if b.turns == 0 {
		return false
	}
	b.turns--
	return true
}

func (b *Backlog) stalledWithin(d time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.stalled) < d
}
