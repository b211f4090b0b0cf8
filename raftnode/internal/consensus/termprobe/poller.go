package termprobe

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// pauseAfterFailure is for how long no voter is asked after a poll has failed. Otherwise each
	// lookup would first wait for voters that are silent.
	pauseAfterFailure = 2 * time.Second
	// rankInterval is how often a poll asks all voters at once, to find the quickest.
	rankInterval = time.Second
)

// Poller asks other servers for their terms. It is safe for concurrent use. What it remembers of
// earlier polls affects only the cost of the next.
type Poller struct {
	// Term returns the term that a server reports, or zero if the call fails or ctx ends.
	Term func(ctx context.Context, server string) uint64
	// Stagger is how long a poll waits for the quickest voters before it asks the others too.
	Stagger time.Duration
	// Timeout bounds a poll.
	Timeout time.Duration

	mu          sync.Mutex
	quickest    []string // the voters that confirmed the last successful poll
	rankedAt    time.Time
	pausedUntil time.Time
}

// Confirm asks voters until t is confirmed, and reports whether it is. A failure shows nothing
// about the leader.
func (p *Poller) Confirm(ctx context.Context, t *Tally) bool {
	if t.Confirmed() {
		return true
	}
	first, rest, ok := p.plan(t)
	if !ok {
		return false
	}
	x := &poll{poller: p, tally: t, rest: rest}
	x.run(ctx, first)

	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case t.Confirmed():
		p.quickest = x.confirmers
	case ctx.Err() == nil: // a caller that gave up says nothing about the voters
		p.pausedUntil = time.Now().Add(pauseAfterFailure)
	}
	return t.Confirmed()
}

// plan divides the voters that t lacks into those to ask first and the rest. It returns false
// during a pause, and if they are too few.
func (p *Poller) plan(t *Tally) (first, rest []string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Before(p.pausedUntil) || len(t.unconfirmed) < t.missing {
		return nil, nil, false
	}
	for _, name := range t.unconfirmed {
		if len(first) < t.missing && slices.Contains(p.quickest, name) {
			first = append(first, name)
		} else {
			rest = append(rest, name)
		}
	}
	if len(first) < t.missing || now.Sub(p.rankedAt) > rankInterval {
		p.rankedAt = now
		return append(first, rest...), nil, true
	}
	return first, rest, true
}
