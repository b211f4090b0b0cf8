package runner

import (
	"context"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file merges the amendments of a key's attempts. Each write stores the key's whole row, and takes a turn. With
// a write for each ack, a message to thousands of keys would take quadratic time, and crowd out the key's requests.

const (
	// writeAmendmentsMax limits the amendments that are merged into one write. Even with the longest errors, they
	// fit into a frame of the link.
	writeAmendmentsMax = 2048
	// A write waits for writeDelayPerDelivery for each other delivery of its key that has yet to end: for 20 ms
	// among 500, and for 200 ms among 5,000. So a larger fan-out has larger writes, but not more of them.
	writeDelayPerDelivery = 40 * time.Microsecond
)

// pendingWrites has the amendments that wait for [Row.Amend]. The queue's mutex guards it.
type pendingWrites struct {
	waiting  []*sharedWrite
	isActive bool // a goroutine runs makeWrites
}

// sharedWrite is one call of [Row.Amend].
type sharedWrite struct {
	amendments []jobrow.Amendment
	isAlone    bool          // no other amendment may join it
	attempts   int           // that wait for it
	done       chan struct{} // closed once err is set
	err        error
}

// amend stores amendments, together with those of the key's other attempts. If ctx is done first, they may still be
// stored, but not after those of a later call.
func (q *Queue) amend(ctx context.Context, amendments ...jobrow.Amendment) error {
	return q.awaitWrite(ctx, amendments, false)
}

// amendAlone is like amend, but gives the amendments a write of their own, unless there are none. A write applies only
// one amendment to each entry, and that of an operator must not lose to that of an attempt.
func (q *Queue) amendAlone(ctx context.Context, amendments []jobrow.Amendment) error {
	if len(amendments) == 0 {
		return nil
	}
	return q.awaitWrite(ctx, amendments, true)
}

func (q *Queue) awaitWrite(ctx context.Context, amendments []jobrow.Amendment, isAlone bool) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	write := q.enqueue(amendments, isAlone)
	select {
	case <-write.done:
		return write.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (q *Queue) enqueue(amendments []jobrow.Amendment, isAlone bool) *sharedWrite {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &q.writes
	n := len(w.waiting)
	mayJoin := n > 0 && !isAlone && !w.waiting[n-1].isAlone
	if !mayJoin || len(w.waiting[n-1].amendments)+len(amendments) > writeAmendmentsMax {
		w.waiting = append(w.waiting, &sharedWrite{isAlone: isAlone, done: make(chan struct{})})
	}
	write := w.waiting[len(w.waiting)-1]
	write.amendments = append(write.amendments, amendments...)
	write.attempts++
	if !w.isActive {
		w.isActive = true
		go q.makeWrites()
	}
	return write
}

// makeWrites makes one write at a time, until none is waiting. A write has the context of the queue, because it
// must not end with any one of its attempts.
func (q *Queue) makeWrites() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for w := &q.writes; len(w.waiting) > 0; {
		write := w.waiting[0]
		if delay := time.Duration(q.deliveries-write.attempts) * writeDelayPerDelivery; delay >= time.Millisecond {
			q.mu.Unlock()
			time.Sleep(delay)
			q.mu.Lock()
		}
		w.waiting = w.waiting[1:]
		q.mu.Unlock()
		write.err = q.key.Amend(q.lifetime, write.amendments)
		close(write.done)
		q.mu.Lock()
	}
	q.writes = pendingWrites{}
}
