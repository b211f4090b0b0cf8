package connpool

import (
	"errors"
	"time"
)

const (
	// reusePause is how long each request gets a new connection after the service has closed one
	// without notice.
	reusePause = time.Minute
	// crowdedTime is how long used connections close immediately after a request has waited for a thread.
	crowdedTime = time.Second
)

// pause stops reuse. The next time, the service's mistake could coincide with a request, which
// would fail or get another client's bytes. A close can be a single event, such as a worker's exit.
// Stray bytes are a bug that will recur, so that pause does not end.
func (p *Pool) pause(cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.disabled {
		return
	}
	now := time.Now()
	p.disabled = errors.Is(cause, errStrayBytes)
	if p.disabled || !now.Before(p.pausedUntil) {
		p.unreported.Store(&cause)
	}
	p.pausedUntil = now.Add(reusePause)
}

// DisableReuse gives every later request a new connection.
//
// The requests do not get Connection: close. With that header, servers close before they have read
// the body, which loses the body or the end of the response. Jetty also stops using chunks, so that
// a failed stream looks complete.
func (p *Pool) DisableReuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disabled = true
}

func (p *Pool) isPaused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isPausedAt(time.Now())
}

// isPausedAt reports whether a connection whose request began at t must not be reused. The caller
// holds mu.
func (p *Pool) isPausedAt(t time.Time) bool { return p.disabled || t.Before(p.pausedUntil) }

// watchForThread detects whether the request on the new connection c waits for a thread that a used
// connection may hold.
//
// In a pause every connection is new, so the [Backlog] would take most slow requests for a stall,
// and give too few turns in a real one. A request that is only slow has been read.
func (p *Pool) watchForThread(c *conn) *time.Timer {
	return time.AfterFunc(stallTime, func() {
		if unread := int64(p.Unread(c.socket)); unread > 0 && unread >= c.writer.bytes.Load() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.crowdedUntil = time.Now().Add(crowdedTime)
		}
	})
}
