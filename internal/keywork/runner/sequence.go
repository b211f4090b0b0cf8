package runner

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file starts the sequences of a queue when they are due.

const (
	// retryPause is the least time between an attempt that has failed and the next.
	retryPause = 700 * time.Millisecond
	// timerMax limits the delay of a sequence's timer, because a distant time would overflow a Duration.
	timerMax = time.Hour
)

// A sequence runs one attempt at a time. Each job has its own sequence, so jobs run concurrently. The messages of a
// route share one sequence, so they arrive in order. The queue's mutex guards the fields.
type sequence struct {
	route       route
	entries     []*entry                // in the order of the header
	cancel      context.CancelCauseFunc // nil unless an attempt is running
	handler     *handlerCall            // nil unless the attempt is calling a job's handler
	timer       *time.Timer             // nil until the sequence has to wait
	pausedUntil int64                   // Unix milliseconds
	history     history                 // a running attempt has its own copy
	isChanged   bool                    // see changedSequences
}

// plan starts an attempt in a sequence that is free and due, or sets the timer for when it will be due. The caller
// holds mu.
func (q *Queue) plan(seq *sequence) {
	q.plans++
	seq.stopTimer()
	if q.repair.holds(seq) || seq.cancel != nil || q.lifetime.Err() != nil {
		return
	}
	if len(seq.entries) == 0 {
		delete(q.routes, seq.route)
		return
	}
	now := time.Now().UnixMilli()
	// The messages of a route go in order, so only the first decides when the route is due.
	first, last := seq.entries[0], seq.entries[len(seq.entries)-1]
	switch due := first.dueAt(now); {
	case now < seq.pausedUntil:
		q.setTimer(seq, seq.pausedUntil-now)
	case due <= now:
		q.begin(seq)
	// A new message has joined a route that waits for its retry. The key's alarm follows the earliest entry, and
	// would keep firing for that message, although it cannot start.
	case last.At < due && due > now+jobrow.RecoveryDelay.Milliseconds():
		q.start(seq, true, (*attempt).postponeRoute)
	default:
		q.setTimer(seq, due-now)
	}
}

// dueAt returns the time of the entry's next attempt. A message whose time is further ahead than its backoff
// allows is due at once. Old rows have such times, up to an hour ahead, and a wrong clock can store one too.
func (e *entry) dueAt(now int64) int64 {
	if e.IsMessage() && e.At > now+messageBackoffMax.Milliseconds() {
		return now
	}
	return e.At
}

func (q *Queue) setTimer(seq *sequence, delayMs int64) {
	delay := time.Duration(min(delayMs, timerMax.Milliseconds())) * time.Millisecond
	if seq.timer != nil {
		seq.timer.Reset(delay)
		return
	}
	seq.timer = time.AfterFunc(delay, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		// The timer may have fired just before its route was removed, and another sequence may have the route by now.
		if len(seq.entries) > 0 {
			q.plan(seq)
		}
	})
}

func (seq *sequence) stopTimer() {
	if seq.timer != nil {
		seq.timer.Stop()
	}
}

// begin handles a sequence that is due. Usually it starts an attempt. But a job waits if this release lacks its
// handler, and during a drain. The caller holds mu.
func (q *Queue) begin(seq *sequence) {
	switch first := seq.entries[0]; {
	case first.IsMessage():
		messages := make([]jobrow.Entry, min(len(seq.entries), deliveryMax))
		for i := range messages {
			messages[i] = seq.entries[i].Entry
		}
		q.start(seq, true, func(a *attempt, ctx context.Context) error { return a.deliver(ctx, messages) })
	case !q.key.HasJob(first.Name):
		q.start(seq, true, (*attempt).awaitRelease)
	case q.drains():
		q.drain.hasDueJob = true
		q.advanceDrain()
	default:
		q.start(seq, false, (*attempt).runJob)
	}
}

// start runs an attempt for the first entry of a sequence, on a new goroutine. isDelivery is for [Holder.Hold]. The
// caller holds mu.
func (q *Queue) start(seq *sequence, isDelivery bool, work func(*attempt, context.Context) error) {
	a := &attempt{queue: q, sequence: seq, history: seq.history}
	a.turnTo(seq.entries[0].Entry)
	ctx, cancel := context.WithCancelCause(context.Background())
	seq.cancel = cancel
	if a.entry.IsMessage() {
		q.deliveries++
	}
	q.runner.countAttempts(1)
	go func() {
		// The attempt counts as running until after end. Otherwise a drain could be over just before the sequence
		// starts its next delivery.
		defer q.runner.countAttempts(-1)
		defer cancel(nil)
		q.end(a, q.key.Hold(ctx, isDelivery, func(ctx context.Context) error { return work(a, ctx) }))
	}()
}

// end frees the sequence of an attempt, and plans its next.
func (q *Queue) end(a *attempt, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	seq := a.sequence
	seq.cancel, seq.history = nil, a.history
	if a.entry.IsMessage() {
		q.deliveries--
	}
	if a.hasBegunJob {
		q.drain.runningJobs--
	}
	// A job that a drain has kept from starting needs no pause, and its key should move at once.
	isLeftToNextOwner := !a.entry.IsMessage() && errors.Is(err, errDrains)
	if err != nil && !isLeftToNextOwner {
		seq.pausedUntil = max(a.retryAt.UnixMilli(), time.Now().Add(retryPause).UnixMilli())
	}
	if err == nil && a.hasBegunJob {
		q.apply(jobrow.Report{Removed: []string{a.entry.Token}})
	}
	q.plan(seq)
	q.advanceDrain()
}
