package streams

import (
	"slices"
	"sync"
)

// queueBytesMax is how far from the front of the queue a stream's last write may be when it writes again.
const queueBytesMax = 64 << 10

// queue counts the data in yamux's queue of outgoing frames. That queue is first in, first out, and one large
// transfer could fill it with a megabyte. So a stream waits until its previous write is near the front, and
// streams that have much to send take turns. A small request never waits here.
//
// A position is a number of bytes that all streams of the connection have written.
type queue struct {
	mu         sync.Mutex
	front, end int64 // front can pass end for a moment, because a write is counted after it is queued
	waiters    []waiter
}

type waiter struct {
	position int64
	reached  chan struct{}
}

// add counts n bytes that have entered the queue, and returns the position of their end.
func (q *queue) add(n int) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.end += int64(n)
	return q.end
}

// remove counts n bytes that have left the queue. It reports whether more are certain to follow.
func (q *queue) remove(n int) (hasMore bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.front += int64(n)
	q.waiters = slices.DeleteFunc(q.waiters, func(w waiter) bool {
		if w.position > q.front {
			return false
		}
		close(w.reached)
		return true
	})
	return q.front < q.end
}

// whenReached returns a channel that is closed once the data up to position has left the queue. It returns
// nil if that has already happened.
func (q *queue) whenReached(position int64) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if position <= q.front {
		return nil
	}
	w := waiter{position, make(chan struct{})}
	q.waiters = append(q.waiters, w)
	return w.reached
}
