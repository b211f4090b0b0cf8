package runner

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file starts the lanes of a queue when they are due.

const (
	// retryPause is the least time between an attempt that has failed and the next.
	retryPause = 700 * time.Millisecond
	// timerMax limits the delay of a lane's timer, because a distant time would overflow a Duration.
	timerMax = time.Hour
)

// A lane runs one attempt at a time. Each job has its own lane, so jobs run concurrently. The messages of a
// route share one lane, so they arrive in order. The queue's mutex guards the fields.
type lane struct {
	route       route
	entries     []*entry                // in the order of the header
	cancel      context.CancelCauseFunc // nil unless an attempt is running
	handler     *handlerCall            // nil unless the attempt is calling a job's handler
	timer       *time.Timer             // nil until the lane has to wait
	pausedUntil int64                   // Unix milliseconds
	history     history                 // a running attempt has its own copy
	isChanged   bool                    // see changedLanes
}

// plan starts an attempt in a lane that is free and due, or sets the timer for when it will be due. The caller
// holds mu.
func (q *Queue) plan(l *lane) {
	q.plans++
	l.stopTimer()
	if q.repair.holds(l) || l.cancel != nil || q.lifetime.Err() != nil {
		return
	}
	if len(l.entries) == 0 {
		delete(q.routes, l.route)
		return
	}
	now := time.Now().UnixMilli()
	// The messages of a route go in order, so only the first decides when the route is due.
	first, last := l.entries[0], l.entries[len(l.entries)-1]
	switch due := first.dueAt(now); {
	case now < l.pausedUntil:
		q.setTimer(l, l.pausedUntil-now)
	case due <= now:
		q.begin(l)
	// A new message has joined a route that waits for its retry. The key's alarm follows the earliest entry, and
	// would keep firing for that message, although it cannot start.
	case last.At < due && due > now+jobrow.RecoveryDelay.Milliseconds():
		q.start(l, true, (*attempt).postponeRoute)
	default:
		q.setTimer(l, due-now)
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

func (q *Queue) setTimer(l *lane, delayMs int64) {
	delay := time.Duration(min(delayMs, timerMax.Milliseconds())) * time.Millisecond
	if l.timer != nil {
		l.timer.Reset(delay)
		return
	}
	l.timer = time.AfterFunc(delay, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		// The timer may have fired just before its route was removed, and another lane may have the route by now.
		if len(l.entries) > 0 {
			q.plan(l)
		}
	})
}

func (l *lane) stopTimer() {
	if l.timer != nil {
		l.timer.Stop()
	}
}

// begin handles a lane that is due. Usually it starts an attempt. But a job waits if this release lacks its
// handler, and during a drain. The caller holds mu.
func (q *Queue) begin(l *lane) {
	switch first := l.entries[0]; {
	case first.IsMessage():
		messages := make([]jobrow.Entry, min(len(l.entries), deliveryMax))
		for i := range messages {
			messages[i] = l.entries[i].Entry
		}
		q.start(l, true, func(a *attempt, ctx context.Context) error { return a.deliver(ctx, messages) })
	case !q.key.HasJob(first.Name):
		q.start(l, true, (*attempt).awaitRelease)
	case q.drains():
		q.drain.hasDueJob = true
		q.advanceDrain()
	default:
		q.start(l, false, (*attempt).runJob)
	}
}

// start runs an attempt for the first entry of a lane, on a new goroutine. isDelivery is for [Holder.Hold]. The
// caller holds mu.
func (q *Queue) start(l *lane, isDelivery bool, work func(*attempt, context.Context) error) {
	a := &attempt{queue: q, lane: l, history: l.history}
	a.turnTo(l.entries[0].Entry)
	ctx, cancel := context.WithCancelCause(context.Background())
	l.cancel = cancel
	if a.entry.IsMessage() {
		q.deliveries++
	}
	q.runner.countAttempts(1)
	go func() {
		// The attempt counts as running until after end. Otherwise a drain could be over just before the lane
		// starts its next delivery.
		defer q.runner.countAttempts(-1)
		defer cancel(nil)
		q.end(a, q.key.Hold(ctx, isDelivery, func(ctx context.Context) error { return work(a, ctx) }))
	}()
}

// end frees the lane of an attempt, and plans its next.
func (q *Queue) end(a *attempt, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := a.lane
	l.cancel, l.history = nil, a.history
	if a.entry.IsMessage() {
		q.deliveries--
	}
	if a.hasBegunJob {
		q.drain.runningJobs--
	}
	// A job that a drain has kept from starting needs no pause, and its key should move at once.
	isLeftToNextOwner := !a.entry.IsMessage() && errors.Is(err, errDrains)
	if err != nil && !isLeftToNextOwner {
		l.pausedUntil = max(a.retryAt.UnixMilli(), time.Now().Add(retryPause).UnixMilli())
	}
	if err == nil && a.hasBegunJob {
		q.apply(jobrow.Report{Removed: []string{a.entry.Token}})
	}
	q.plan(l)
	q.advanceDrain()
}
