package connpool

import (
	"net/http"
	"sync"
	"time"

	"github.com/berth/berth/internal/httpproxy"
)

const (
	// probesPerSecond is how many responses with status 204 end in a probe, and how many with 304. As
	// many probes must have passed before any connection is reused after that status.
	probesPerSecond = 50
	// probeTimeout is how long a probe waits for the service to close its half.
	probeTimeout = time.Second
)

// probeBudget counts the probes of one status. It is safe for concurrent use.
type probeBudget struct {
	mu     sync.Mutex
	since  time.Time
	recent int // responses since then
	passed int
}

// claim reports whether a response needs a probe.
func (b *probeBudget) claim(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.since) >= time.Second {
		b.since, b.recent = now, 0
	}
	b.recent++
	return b.recent <= probesPerSecond || b.passed < probesPerSecond
}

func (b *probeBudget) recordPass() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.passed++
}

// startProbe takes c after a complete response, or returns false. Other statuses get no probes: a
// handler is often still running after its last byte, and many servers cancel it on a close.
func (p *Pool) startProbe(c *conn, status int) bool {
	var budget *probeBudget
	switch status {
	case http.StatusNoContent:
		budget = &p.noContent
	case http.StatusNotModified:
		budget = &p.notModified
	}
	if budget == nil || !budget.claim(c.sent) {
		return false
	}
	go p.probe(c, budget)
	return true
}

// probe closes c, and pauses reuse if the service sends a body. On a reused connection, that could
// not be told from the next response.
func (p *Pool) probe(c *conn, budget *probeBudget) {
	defer c.close()
	if !p.Backlog.stalledWithin(time.Minute) {
		time.Sleep(idleTimeout) // the handler gets as long to finish as on an idle connection
		p.Backlog.claimTurn(time.Now())
	}
	if httpproxy.CloseWrite(c.socket) == nil { // this frees the service's thread
		_ = c.socket.SetReadDeadline(time.Now().Add(probeTimeout))
		_, _ = c.in.Peek(1)
	}
	if c.in.Buffered() > 0 {
		p.pause(c.bufferedError())
	} else {
		budget.recordPass()
	}
}
