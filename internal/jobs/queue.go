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

// This file mirrors one key's header, and starts what is due.

const (
	// retryPause follows an attempt that has ended with an error. The row has the real backoff, unless
	// the database is down too.
	retryPause = 700 * time.Millisecond
	// moveDelay is when the alarm wakes a key that has moved instead of starting a job. It is also how
	// long that move waits for the key's running attempts.
	moveDelay = 200 * time.Millisecond
)

// errCanceled is the cause in the context of a job that is no longer in its row.
var errCanceled = errors.New("the job was canceled, replaced or deleted")

// Report is what a load or a write has changed in a header. It needs the Args only of messages.
type Report struct {
	// IsWhole indicates that Put has all entries, as after a load.
	IsWhole bool `json:"isWhole,omitempty"`
	// Put has the new and the amended entries, in the order of the header.
	Put []Entry `json:"put,omitempty"`
	// Removed has tokens. It lacks that of a job whose own result has removed it, because the end of
	// [Row.Run] says that. The job would otherwise be aborted just before.
	Removed []string `json:"removed,omitempty"`
}

// Queue has the entries of one activation. It is safe for concurrent use.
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
}

// entry is the mirror of an [Entry].
type entry struct {
	Entry
	own lane // of a job
}

// A lane runs one attempt at a time. Each job has its own, and messages share that of their route.
type lane struct {
	cancel      context.CancelCauseFunc // nil unless an attempt is running
	pausedUntil int64                   // Unix milliseconds
	movesUntil  int64                   // likewise; after that, a draining runner starts the job
	hasRun      bool                    // under this epoch
}

// route names the messages that go to their receiver in order, or those whose receipts it may forget.
type route struct {
	to     string
	isSent bool
}

func (e *entry) route() route { return route{e.To, e.Sent} }

// NewQueue returns the empty queue of an activation. Close it when the activation has ended.
func (r *Runner) NewQueue(id placement.Identity, epoch placement.Epoch, key Key) *Queue {
	return &Queue{runner: r, id: id, epoch: epoch, key: key, byToken: map[string]*entry{}, routes: map[route]*lane{}}
}

// Report records a load or a write. Call it in their order, and only for what is stored. It does not block.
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

// Close starts no further attempt. The key's stop has aborted the running ones.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	if q.timer != nil {
		q.timer.Stop()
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

// remove drops entries, and aborts those that are running jobs.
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

// replaceAll makes the mirror equal a whole header. The jobs that stay keep running.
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

// plan starts each lane that is due, and sets the timer for the next. The caller holds mu.
func (q *Queue) plan() {
	if q.isClosed {
		return
	}
	now, next := time.Now().UnixMilli(), int64(math.MaxInt64)
	seen := map[route]bool{}
	for _, e := range q.entries {
		l := &e.own
		if e.IsMessage() {
			if seen[e.route()] { // a route waits for its first message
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

// setTimer plans again after a delay. The limit keeps a distant time from overflowing.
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

// begin starts an attempt for a lane that is due, or pauses the lane. The caller holds mu.
func (q *Queue) begin(e *entry, l *lane) {
	switch {
	case e.IsMessage():
		messages := q.messagesOf(e.route())
		q.start(l, "", func(ctx context.Context) error { return q.deliver(ctx, messages) })
	case !q.key.HasJob(e.Name):
		l.pause(outageBackoffMax)
		q.observeUnknownName(e.Entry)
	case q.runner.drains() && (q.running == 0 || q.isMoving):
		l.pause(recoveryDelay)
		q.move()
	case q.runner.drains() && l.awaitsMove():
		// The attempt whose result has scheduled this job is about to end. A job that has begun earlier
		// may take long, and the key stays for it.
	default:
		job, hasRun := e.Entry, l.hasRun
		q.start(l, job.Token, func(ctx context.Context) error { return q.run(ctx, job, hasRun) })
	}
}

func (l *lane) pause(d time.Duration) { l.pausedUntil = time.Now().Add(d).UnixMilli() }

// awaitsMove reports whether its first call was less than moveDelay ago.
func (l *lane) awaitsMove() bool {
	if l.movesUntil == 0 {
		l.movesUntil = time.Now().Add(moveDelay).UnixMilli()
	}
	return time.Now().UnixMilli() < l.movesUntil
}

// move passes the key on, once. That counts as an attempt, so that a drain waits for the alarm.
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

// dropUnamended follows a successful [Row.Amend] of messages. A message that does not show its amendment
// is no longer in the row, as after a lost report or a restore. It would be delivered without a pause.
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

// start runs an attempt on its own goroutine. If that succeeds, the job with the token is finished.
func (q *Queue) start(l *lane, token string, attempt func(ctx context.Context) error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	l.cancel, l.hasRun = cancel, true
	q.running++
	q.runner.countAttempts(1)
	go func() {
		defer q.runner.countAttempts(-1) // only after plan, which may start the reply to a message
		defer cancel(nil)
		err := q.key.Hold(ctx, attempt)

		q.mu.Lock()
		defer q.mu.Unlock()
		l.cancel = nil
		q.running--
		if err == nil {
			q.remove(token)
		} else {
			l.pause(retryPause)
		}
		q.plan()
	}()
}
