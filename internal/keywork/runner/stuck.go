package runner

import (
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file counts the entries that need an operator: those that keep failing, and the jobs that hang.go reports.

// An entry is stuck if its next attempt is stuckWait or more after its first failure. A job is also stuck while its
// handler has run for that long without an update.
const stuckWait = 10 * time.Minute

// isStuck reports whether the stored fields show that the entry keeps failing. They cannot show that a job hangs.
func (e *entry) isStuck(now time.Time) bool {
	return e.FailedAt != 0 && max(e.At, now.UnixMilli())-e.FailedAt >= stuckWait.Milliseconds()
}

// stuckCause is a set of the reasons for which an entry is stuck.
type stuckCause uint8

const (
	keepsFailing stuckCause = 1 << iota
	hangs
)

// setStuck replaces the reasons for which an entry is stuck. The caller holds mu.
func (q *Queue) setStuck(e *entry, causes stuckCause) {
	wasStuck, isStuck := e.stuck != 0, causes != 0
	e.stuck = causes
	if wasStuck == isStuck || q.lifetime.Err() != nil {
		return
	}
	if isStuck {
		q.stuckEntries++
	} else {
		q.stuckEntries--
	}
	q.runner.stuck.set(q.id, stuckKey{epoch: q.epoch, entries: q.stuckEntries})
}

// markStuck adds or removes one reason for which the attempt's entry is stuck.
func (a *attempt) markStuck(cause stuckCause, applies bool) {
	q := a.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	switch e := q.entries[a.entry.Token]; {
	case e == nil:
	case applies:
		q.setStuck(e, e.stuck|cause)
	default:
		q.setStuck(e, e.stuck&^cause)
	}
}

// StuckCounts returns the number of stuck jobs and messages of each kind that has any.
//
// A key may become idle during a long backoff. Its entries then count until its alarm is due, unless this process
// loads the key earlier. So they still count for that long if another process has loaded and repaired the key.
func (r *Runner) StuckCounts() map[string]int {
	s := &r.stuck
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int{}
	for id, key := range s.byKey {
		counts[id.Kind] += key.entries
	}
	return counts
}

// stuckKeys has the keys with stuck entries. The zero value is ready for use.
type stuckKeys struct {
	mu    sync.Mutex
	byKey map[placement.Identity]stuckKey
}

type stuckKey struct {
	epoch   placement.Epoch
	entries int
}

// set replaces the count of a key, unless that count is from a later activation.
func (s *stuckKeys) set(id placement.Identity, key stuckKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.byKey[id].epoch > key.epoch:
	case key.entries == 0:
		delete(s.byKey, id)
	case s.byKey == nil:
		s.byKey = map[placement.Identity]stuckKey{id: key}
	default:
		s.byKey[id] = key
	}
}

// expireStuckCount ends the count of a closed queue once its key's next owner has had time to load the key. The
// caller holds mu.
func (q *Queue) expireStuckCount() {
	if q.stuckEntries == 0 {
		return
	}
	earliestMs := time.Now().Add(retryAfterMax).UnixMilli()
	for _, e := range q.entries {
		earliestMs = min(earliestMs, e.At)
	}
	stuck, id, none := &q.runner.stuck, q.id, stuckKey{epoch: q.epoch} // so that the timer does not keep the queue
	time.AfterFunc(time.Until(jobrow.AlarmTime(earliestMs)), func() { stuck.set(id, none) })
}
