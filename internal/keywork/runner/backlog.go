package runner

import (
	"maps"
	"slices"
	"time"
)

// This file measures the work that is due, for the metrics.

// Work identifies the jobs and messages of one kind and name. The kind of a message is its sender's.
type Work struct{ Kind, Name string }

// Backlog describes the entries of one [Work] that are due, in the keys that are active in a process.
type Backlog struct {
	// Waiting counts the due jobs whose handler is not running, and the due messages that have not arrived.
	Waiting int
	// Oldest is the time since the earliest of those entries, or of the running jobs, became due.
	Oldest time.Duration
}

// Add returns the backlog of the entries of both b and other.
func (b Backlog) Add(other Backlog) Backlog {
	return Backlog{Waiting: b.Waiting + other.Waiting, Oldest: max(b.Oldest, other.Oldest)}
}

// Backlogs returns the backlog of each name that has an entry. It looks at each entry, so call it only for a scrape.
func (r *Runner) Backlogs() map[Work]Backlog {
	r.mu.Lock()
	queues := slices.Collect(maps.Values(r.queues))
	r.mu.Unlock()

	backlogs, now := map[Work]Backlog{}, time.Now()
	for _, q := range queues {
		q.mu.Lock()
		for _, e := range q.entries {
			work := Work{Kind: q.id.Kind, Name: e.Name}
			backlogs[work] = backlogs[work].Add(e.backlog(now))
		}
		q.mu.Unlock()
	}
	return backlogs
}

// backlog returns the entry's share of its backlog. The caller holds the queue's mutex.
func (e *entry) backlog(now time.Time) Backlog {
	if handler := e.sequence.handler; handler != nil {
		return Backlog{Oldest: now.Sub(handler.dueAt)}
	}
	if e.Sent || e.At > now.UnixMilli() {
		return Backlog{}
	}
	return Backlog{Waiting: 1, Oldest: now.Sub(time.UnixMilli(e.At))}
}
