package connpool

import (
	"net"
	"time"
)

// stallTime also limits the connections that a long poll costs, to one in each such period.
const stallTime = shortIdle / 2

// crowdedTime is how long only reusable connections stay open, after a request has waited for a thread.
const crowdedTime = time.Second

// backlog keeps reused connections from starving new ones. Many services give a thread to each
// connection until it closes. If they have no thread left, a new connection waits.
//
// A slow request on a new connection looks the same. So the backlog counts as stalled only if no
// new connection gets a response, while a much later request does, or a connection stays idle.
// Each waiting connection then gets a turn: the pool closes one other connection for it.
type backlog struct {
	waiting int       // new connections without a response
	recent  int       // those of them that were opened since the last stall
	stalls  uint64    // how many there have been
	turns   int       // connections that the pool has yet to close
	since   time.Time // of the last response or stall, or when the first connection began to wait
}

// Track makes room for a request on a new connection, which is nil while it is being dialed. If the
// service does not read it within grace, idle connections close. Call leave once, when the request has
// a response or has failed.
func (p *Pool) Track(socket net.Conn, grace time.Duration) (leave func(responded bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unread == nil {
		p.unread = map[net.Conn]time.Time{}
	}
	if socket != nil {
		p.unread[socket] = time.Now().Add(max(grace, stallTime))
		p.scheduleSweep(time.Now())
	}
	b := &p.backlog
	if b.waiting == 0 {
		b.since = time.Now()
	}
	b.waiting++
	b.recent++
	stalls := b.stalls
	return func(responded bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.unread, socket)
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
func (b *backlog) claimTurn(free time.Time) bool {
	if b.turns == 0 && b.waiting > 0 && free.Sub(b.since) >= stallTime {
		b.turns = max(b.recent, 1) // the others have had turns, so most are slow requests
		b.recent = 0
		b.stalls++
		b.since = time.Now()
	}
	if b.turns == 0 {
		return false
	}
	b.turns--
	return true
}

// lacksThread reports whether a new connection may be waiting for a thread. A request that is only
// slow has been read. The caller holds mu.
func (p *Pool) lacksThread(now time.Time) bool {
	for socket, due := range p.unread {
		if now.Before(due) {
			continue
		}
		if p.Unread(socket) != 0 {
			return true
		}
		delete(p.unread, socket)
	}
	return false
}
