package jobs

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// This file keeps a copy of one key's jobs and messages, and starts those that are due.

const (
	// retryPause is the least time between a failed attempt and the next. Usually the longer backoff in the
	// entry's row decides. But if the database is down, that backoff cannot be stored.
	retryPause = 700 * time.Millisecond
	// During a drain, a key moves to another member instead of starting a job. moveDelay is how soon the
	// alarm then wakes the key there. It is also how long the move waits for the key's running attempts: see
	// lane.awaitsMove.
	moveDelay = 200 * time.Millisecond
)

// errCanceled is the cause in the context of a running job that was removed from its row.
var errCanceled = errors.New("the job was canceled, replaced or deleted")

// Report describes what a load or a write has changed in a header. The entry of a job may lack its Args,
// because only the State passes them to the handler. The entry of a message needs them for the delivery.
type Report struct {
	// IsWhole indicates that Put has all entries, as after a load.
	IsWhole bool `json:"isWhole,omitempty"`
	// Put has the new and the amended entries, in the order of the header.
	Put []Entry `json:"put,omitempty"`
	// Removed has the tokens of the removed entries. The queue aborts a running job that is listed here. So
	// the list omits a job that its own result has removed, which would otherwise be aborted just before
	// [Row.Run] returns. The queue removes that job when Run has returned.
	Removed []string `json:"removed,omitempty"`
}

// Queue has a copy of the entries in one activation's header, and starts each entry when it is due. It is
// safe for concurrent use.
type Queue struct {
	runner *Runner
	id     placement.Identity
	epoch  placement.Epoch
	key    Key

	mu       sync.Mutex
	entries  []*entry // in the order of the header
	byToken  map[string]*entry
	routes   map[route]*lane
	running  int
	timer    *time.Timer // nil until an entry has to wait
	isMoving bool
	isClosed bool
	drained  chan struct{} // nil until Drain is called
}

// entry is the queue's copy of an [Entry].
type entry struct {
	Entry
	own lane // unused for a message, which runs in the lane of its route
}

// A lane runs one attempt at a time. Each job has its own lane, so jobs run concurrently. The messages of a
// route share one lane, so they arrive in order.
type lane struct {
	cancel      context.CancelCauseFunc // nil unless an attempt is running
	pausedUntil int64                   // Unix milliseconds
	movesUntil  int64                   // Unix milliseconds; see awaitsMove
	hasRun      bool                    // this activation has started an attempt in the lane
}

// route identifies the messages of a key that share their deliveries. For each receiver, there is one route
// for the pending messages, and one for the sent messages whose receipts the receiver has yet to forget.
type route struct {
	to     string
	isSent bool
}

func (e *entry) route() route { return route{e.To, e.Sent} }

// NewQueue returns the empty queue of an activation. Close it when the activation has ended.
func (r *Runner) NewQueue(id placement.Identity, epoch placement.Epoch, key Key) *Queue {
	return &Queue{runner: r, id: id, epoch: epoch, key: key, byToken: map[string]*entry{}, routes: map[route]*lane{}}
}

// Report records a load or a write, and starts the entries that are due. Call it in the order of the writes,
// and only once a write has succeeded. It does not block.
func (q *Queue) Report(report Report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if report.IsWhole {
		q.replaceAll(report.Put)
	} else {
		q.remove(report.Removed...)
		q.put(report.Put)
	}
	q.plan()
}

// Close keeps the queue from starting further attempts. It need not abort the running ones, because
// [Key.Hold] does that when the key stops.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	if q.timer != nil {
		q.timer.Stop()
	}
}

// Drain begins the graceful stop of this key alone: its running jobs finish, and no other job starts. It returns
// a channel that is closed once no job is running. The caller must then stop the key, at the latest after its own
// time limit. Messages are delivered until then. Drain does not block, and later calls return the same channel.
func (q *Queue) Drain() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drained == nil {
		q.drained = make(chan struct{})
		q.signalIfDrained()
	}
	return q.drained
}

func (q *Queue) signalIfDrained() {
	if q.drained == nil || slices.ContainsFunc(q.entries, func(e *entry) bool { return e.own.cancel != nil }) {
		return
	}
	select {
	case <-q.drained:
	default:
		close(q.drained)
	}
}

func (q *Queue) put(entries []Entry) {
	for _, e := range entries {
		if known := q.byToken[e.Token]; known != nil {
			known.Entry = e
			continue
		}
		added := &entry{Entry: e}
		q.entries = append(q.entries, added)
		q.byToken[e.Token] = added
	}
}

// remove drops entries from the queue, and aborts the running jobs among them.
func (q *Queue) remove(tokens ...string) {
	removed := map[*entry]bool{}
	for _, token := range tokens {
		e := q.byToken[token]
		if e == nil {
			continue
		}
		if e.own.cancel != nil {
			e.own.cancel(errCanceled)
		}
		delete(q.byToken, token)
		removed[e] = true
	}
	if len(removed) > 0 {
		q.entries = slices.DeleteFunc(q.entries, func(e *entry) bool { return removed[e] })
	}
}

// replaceAll replaces the queue's entries with those of a whole header. A running job that is still in the
// header keeps running.
func (q *Queue) replaceAll(entries []Entry) {
	q.put(entries)
	missing := make(map[string]bool, len(q.byToken))
	for token := range q.byToken {
		missing[token] = true
	}
	q.entries = make([]*entry, len(entries))
	for i, e := range entries {
		q.entries[i] = q.byToken[e.Token]
		delete(missing, e.Token)
	}
	q.remove(slices.Collect(maps.Keys(missing))...)
}

// plan starts an attempt in each free lane that is due, and sets the timer for the next lane that will be
// due. The caller holds mu.
func (q *Queue) plan() {
	if q.isClosed {
		return
	}
	now, next := time.Now().UnixMilli(), int64(math.MaxInt64)
	seen := map[route]bool{}
	for _, e := range q.entries {
		l := &e.own
		if e.IsMessage() {
			// The messages of a route go in order, so only the first decides when the route is due.
			if seen[e.route()] {
				continue
			}
			seen[e.route()] = true
			l = q.laneOf(e.route())
		}
		if l.cancel == nil && max(e.At, l.pausedUntil) <= now {
			q.begin(e, l)
		}
		if l.cancel == nil {
			next = min(next, max(e.At, l.pausedUntil, l.movesUntil))
		}
	}
	for r, l := range q.routes {
		if !seen[r] && l.cancel == nil {
			delete(q.routes, r)
		}
	}
	q.setTimer(next - now)
}

func (q *Queue) laneOf(r route) *lane {
	if q.routes[r] == nil {
		q.routes[r] = &lane{}
	}
	return q.routes[r]
}

// setTimer makes the queue call plan again after a delay, unless the queue is empty. The delay is capped,
// because a distant time would overflow a Duration.
func (q *Queue) setTimer(delayMs int64) {
	delay := time.Duration(min(delayMs, backoffMax.Milliseconds())) * time.Millisecond
	switch {
	case q.timer != nil && len(q.entries) == 0:
		q.timer.Stop()
	case q.timer != nil:
		q.timer.Reset(delay)
	case len(q.entries) > 0:
		q.timer = time.AfterFunc(delay, func() { q.Report(Report{}) })
	}
}

// begin handles a lane that is due. Usually it starts an attempt. But a job waits if this release lacks its
// handler, and during a drain the key moves instead. The caller holds mu.
func (q *Queue) begin(e *entry, l *lane) {
	switch {
	case e.IsMessage():
		messages := q.messagesOf(e.route())
		q.start(l, "", func(ctx context.Context) error { return q.deliver(ctx, messages) })
	case q.drained != nil:
		l.pause(recoveryDelay)
	case !q.key.HasJob(e.Name):
		l.pause(outageBackoffMax)
		q.observeUnknownName(e.Entry)
	case q.runner.drains() && (q.running == 0 || q.isMoving):
		l.pause(recoveryDelay)
		q.move()
	case q.runner.drains() && l.awaitsMove():
		// Another attempt of the key is running. If its result has just scheduled this job, that attempt is
		// about to end, and the key can then move. If it is still running after moveDelay, it may take long.
		// The key stays for it anyway, so this job then starts too.
	default:
		job, hasRun := e.Entry, l.hasRun
		q.start(l, job.Token, func(ctx context.Context) error { return q.run(ctx, job, hasRun) })
	}
}

func (l *lane) pause(d time.Duration) { l.pausedUntil = time.Now().Add(d).UnixMilli() }

// awaitsMove reports whether a due job should still wait. During a drain, a due job waits up to moveDelay for
// the key's running attempts to finish, so that the key can move instead. The first call starts that wait.
func (l *lane) awaitsMove() bool {
	if l.movesUntil == 0 {
		l.movesUntil = time.Now().Add(moveDelay).UnixMilli()
	}
	return time.Now().UnixMilli() < l.movesUntil
}

// move stops the key, and sets its alarm, so that another member activates it. Later calls do nothing. The
// move counts as a running attempt, so that a drain does not end before the alarm is set.
func (q *Queue) move() {
	if q.isMoving {
		return
	}
	q.isMoving = true
	q.runner.countAttempts(1)
	go func() {
		defer q.runner.countAttempts(-1)
		q.key.Move(time.Now().Add(moveDelay))
	}()
}

// dropUnamended runs after a successful [Row.Amend] of messages. The State has reported that write by then,
// so each message in the queue should show its amendment. A message that does not is no longer in the row, as
// after a lost report or a restore. dropUnamended drops it, because the queue would otherwise deliver it
// again and again.
func (q *Queue) dropUnamended(amendments []Amendment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var gone []string
	for _, a := range amendments {
		if e := q.byToken[a.Token]; e != nil && !a.showsIn(e.Entry) {
			gone = append(gone, a.Token)
		}
	}
	q.remove(gone...)
}

func (q *Queue) messagesOf(r route) (messages []Entry) {
	for _, e := range q.entries {
		if e.route() == r {
			messages = append(messages, e.Entry)
		}
	}
	return messages
}

// start runs an attempt in a lane, on a new goroutine. If the attempt succeeds, the job with the token is
// removed from the queue. The token is empty for a delivery.
func (q *Queue) start(l *lane, token string, attempt func(ctx context.Context) error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	l.cancel, l.hasRun = cancel, true
	q.running++
	q.runner.countAttempts(1)
	go func() {
		// The attempt counts as running until after plan. Otherwise a drain could end just before plan starts
		// the next delivery.
		defer q.runner.countAttempts(-1)
		defer cancel(nil)
		err := q.key.Hold(ctx, token == "", attempt)

		q.mu.Lock()
		defer q.mu.Unlock()
		l.cancel = nil
		q.running--
		if err == nil {
			q.remove(token)
		} else {
			l.pause(retryPause)
		}
		q.signalIfDrained()
		q.plan()
	}()
}
