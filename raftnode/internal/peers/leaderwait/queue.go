// Package leaderwait holds the calls that wait for a leader, so that an outage does not prolong itself.
// A waiting call uses no CPU, and a new leader gets the calls about as fast as it responds.
// Each call takes a [Ticket] from a [Queue], and waits with it after every failed attempt.
package leaderwait

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// waitingMax limits the calls in a queue. It covers 500 calls per second with a timeout of 15 s.
	waitingMax = 10_000
	// window limits the calls that have left the queue and not finished.
	window = 128
	// holdMax is how long a call counts against the window. A longer one may be waiting for a lock
	// or an activation, and must not hold up the others.
	holdMax = 250 * time.Millisecond
	// checkInterval is how often the first call in the queue checks for a leader.
	checkInterval = 10 * time.Millisecond
)

// ErrFull means that a queue has no room for another call.
var ErrFull = fmt.Errorf("%d calls are already waiting for a leader", waitingMax)

// Queue is a first-in, first-out queue of calls. The zero value is empty. It is safe for concurrent use.
type Queue struct {
	once     sync.Once
	waiting  atomic.Int64
	first    chan struct{} // semaphore of size one, held by the first call in the queue
	again    chan struct{} // like first, for the calls that have left the queue before
	inFlight chan struct{} // semaphore of size window
}

// Ticket is one call's use of a [Queue], over all of its attempts.
type Ticket struct {
	queue *Queue
	hold  *time.Timer // frees the call's place in the window; nil if it has had none
}

// Ticket returns a ticket for one call. The caller must call [Ticket.Done].
func (q *Queue) Ticket() Ticket { return Ticket{queue: q} }

// Wait waits until the call may make its next attempt: backoff has passed, the calls before it have
// left, hasLeader returns true, and the window has room. The error is ctx's or [ErrFull].
func (t *Ticket) Wait(ctx context.Context, backoff time.Duration, hasLeader func() bool) error {
	q := t.queue
	q.once.Do(func() {
		q.first = make(chan struct{}, 1)
		q.again = make(chan struct{}, 1)
		q.inFlight = make(chan struct{}, window)
	})
	defer q.waiting.Add(-1)
	if q.waiting.Add(1) > waitingMax {
		return ErrFull
	}
	// The call keeps its place during the backoff. That limits the attempts of all calls if a leader
	// is known but unreachable.
	if !ctxtime.Wait(ctx, backoff) {
		return ctx.Err()
	}
	t.Done()
	// The oldest calls leave first, often just before the new leader is reachable. They would time
	// out behind all the others.
	turn := q.first
	if t.hold != nil {
		turn = q.again
	}
	if !acquire(ctx, turn) {
		return ctx.Err()
	}
	defer func() { <-turn }()
	for !hasLeader() {
		if !ctxtime.Wait(ctx, checkInterval) {
			return ctx.Err()
		}
	}
	if !acquire(ctx, q.inFlight) {
		return ctx.Err()
	}
	t.hold = time.AfterFunc(holdMax, func() { <-q.inFlight })
	return nil
}

// Done frees the call's place in the window, if it has one.
func (t *Ticket) Done() {
	if t.hold != nil && t.hold.Stop() {
		<-t.queue.inFlight
	}
}

func acquire(ctx context.Context, semaphore chan<- struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
