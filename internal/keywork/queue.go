package keywork

import (
	"context"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
)

// This file gives an activation its queue, and ends the work of all queues in a graceful stop.

// Queue starts the jobs and messages of one activation when they are due. It is safe for concurrent use.
type Queue struct {
	host  *Host
	key   Key
	row   Row
	queue *runner.Queue
}

// OpenQueue returns the empty queue of an activation. The queue closes when the activation ends. Open it only once the
// row has an entry, so that any other activation pays nothing for stored work.
func (h *Host) OpenQueue(key Key, row Row) *Queue {
	q := &Queue{host: h, key: key, row: row}
	id, epoch := key.Placement()
	q.queue = h.runner.NewQueue(id, epoch, queuedKey{q, row})
	key.DrainWith(q.drain)
	context.AfterFunc(key.Lifetime(), q.queue.Close)
	return q
}

// Report records a load or a write, and starts the entries that are due. Call it in the order of the writes, and only
// once a write has succeeded. It does not block.
func (q *Queue) Report(report jobrow.Report) { q.queue.Report(report) }

// drain begins the graceful stop of the key, and returns the channel for which that stop waits.
func (q *Queue) drain() <-chan struct{} {
	finished := q.queue.Drain()
	// The member's shutdown may already have given the jobs their time. A second wait for each key would delay the exit.
	if q.host.drainEnded.Err() != nil {
		return q.host.drainEnded.Done()
	}
	return finished
}

// queuedKey implements [runner.Key].
type queuedKey struct {
	q *Queue
	runner.Row
}

func (k queuedKey) Hold(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error {
	return k.q.key.Hold(ctx, isDelivery, func(ctx context.Context) error {
		// An alarm can activate a key before the member has compared its tables. The row may then be in a wrong table.
		if err := k.q.host.AwaitTables(ctx); err != nil {
			return err
		}
		// A delivery is no use of its sender. If it were, a sender whose receiver finds no room would never become idle,
		// and so would never make that room.
		defer k.q.row.Enter(!isDelivery)()
		return work(ctx)
	})
}

func (k queuedKey) Move(wakeAt time.Time) { k.q.key.Move(wakeAt) }

// Drain lets no further job of any key start. It returns a channel that is closed once no attempt is running. The member
// should keep serving its keys until then, or until its own time limit, because a request for a stopping key would have
// to wait for that key's jobs.
//
// From now on, a key that has a due job moves as soon as none of its jobs is running. Messages are still delivered.
func (h *Host) Drain() <-chan struct{} { return h.runner.Drain() }

// EndDrain records that the caller of [Host.Drain] has stopped waiting. The stop of a key then aborts its jobs at once.
func (h *Host) EndDrain() { h.endDrain() }
