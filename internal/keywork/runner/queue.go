package runner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file keeps a copy of one key's jobs and messages, and sorts them into sequences. sequence.go starts the
// sequences that are due.

// errCanceled is the cause in the context of a running job that was removed from its row.
var errCanceled = errors.New("the job was canceled, replaced or deleted")

// Queue has a copy of the entries in one activation's header, and starts each entry when it is due. It is
// safe for concurrent use.
type Queue struct {
	runner *Runner
	id     placement.Identity
	epoch  placement.Epoch
	key    Key

	lifetime      context.Context // done once the queue is closed
	endLifetime   func()
	draining      context.Context // done once the queue or its runner drains, or the queue is closed
	beginDraining func()

	mu           sync.Mutex
	entries      map[string]*entry // by token
	routes       map[route]*sequence
	commit       jobrow.Commit // of the latest report that has one
	deliveries   int           // the attempts of routes that have begun, and not ended
	plans        int           // counts the calls of plan, so that tests can limit them
	stuckEntries int           // counts the entries with a stuckCause
	drain        keyDrain
	writes       pendingWrites
	repair       *repair // nil unless an operator's repair is running
}

// entry is the queue's copy of an [jobrow.Entry].
type entry struct {
	jobrow.Entry
	sequence *sequence // nil once the entry is removed
	stuck    stuckCause
}

// route identifies the messages of a key that share their deliveries. For each receiver, there is one route
// for the pending messages, and one for the sent messages whose delivery records the receiver has yet to forget. The
// route of a job is the zero value.
type route struct {
	to     string
	isSent bool
}

func (e *entry) route() route { return route{e.To, e.Sent} }

// NewQueue returns the empty queue of an activation. Close it when the activation has ended.
func (r *Runner) NewQueue(id placement.Identity, epoch placement.Epoch, key Key) *Queue {
	q := &Queue{runner: r, id: id, epoch: epoch, key: key, entries: map[string]*entry{}, routes: map[route]*sequence{}}
	q.lifetime, q.endLifetime = context.WithCancel(context.Background())
	q.draining, q.beginDraining = context.WithCancel(r.draining)
	r.stuck.set(id, stuckKey{epoch: epoch}) // an earlier activation may have left a count
	r.mu.Lock()
	defer r.mu.Unlock()
	if other := r.queues[id]; other == nil || other.epoch <= epoch {
		r.queues[id] = q
	}
	return q
}

// QueueOf returns the open queue of a key's latest activation, or nil.
func (r *Runner) QueueOf(id placement.Identity) *Queue {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.queues[id]
}

// Report records a load or a write, and starts the entries that are due. Call it in the order of the writes,
// and only once a write has succeeded. It does not block.
//
// It plans only the sequences of the reported entries. A key may have thousands of sequences, each of which causes
// reports, so a look at all of them would take quadratic time.
func (q *Queue) Report(report jobrow.Report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.repair.observe(report)
	q.commit = cmp.Or(report.Commit, q.commit)
	q.apply(report)
	if e := q.entries[report.Updated]; e != nil && e.sequence.handler != nil {
		select {
		case e.sequence.handler.updated <- struct{}{}:
		default:
		}
	}
}

// apply is Report for a caller that holds mu.
func (q *Queue) apply(report jobrow.Report) {
	var changed changedSequences
	removed := report.Removed
	if report.IsWhole {
		removed = q.missingFrom(report.Put)
		// The sequences get their entries again, in the order of the header. A running job keeps running.
		for _, e := range q.entries {
			e.sequence.entries = nil
		}
	}
	for _, token := range removed {
		if e := q.entries[token]; e != nil {
			changed.add(e.sequence)
			q.remove(e)
		}
	}
	for _, stored := range report.Put {
		q.put(stored, report.IsWhole, &changed)
	}
	for _, seq := range changed {
		seq.isChanged = false
		seq.entries = slices.DeleteFunc(seq.entries, func(e *entry) bool { return e.sequence != seq })
		q.plan(seq)
	}
}

// changedSequences lists the sequences that a report affects, each once.
type changedSequences []*sequence

func (c *changedSequences) add(seq *sequence) {
	if !seq.isChanged {
		seq.isChanged = true
		*c = append(*c, seq)
	}
}

// missingFrom returns the tokens of the queue's entries that a header lacks.
func (q *Queue) missingFrom(header []jobrow.Entry) (missing []string) {
	isStored := make(map[string]bool, len(header))
	for _, e := range header {
		isStored[e.Token] = true
	}
	for token := range q.entries {
		if !isStored[token] {
			missing = append(missing, token)
		}
	}
	return missing
}

// remove drops an entry, and aborts it if it is a running job. Its sequence still lists the entry.
func (q *Queue) remove(e *entry) {
	if !e.IsMessage() && e.sequence.cancel != nil {
		e.sequence.cancel(errCanceled)
	}
	q.setStuck(e, 0)
	delete(q.entries, e.Token)
	e.sequence = nil
}

// put adds or updates an entry. A message that has become sent changes its sequence.
func (q *Queue) put(stored jobrow.Entry, areSequencesEmptied bool, changed *changedSequences) {
	e := q.entries[stored.Token]
	if e == nil {
		e = &entry{}
		q.entries[stored.Token] = e
	} else {
		changed.add(e.sequence)
	}
	previous := e.sequence
	e.Entry = stored
	if e.Sent {
		q.setStuck(e, 0)
	} else if e.isStuck(time.Now()) {
		q.setStuck(e, e.stuck|keepsFailing)
	}
	switch {
	case e.IsMessage():
		e.sequence = q.sequenceOf(e.route())
	case previous == nil:
		e.sequence = &sequence{}
	}
	if e.sequence != previous || areSequencesEmptied {
		e.sequence.entries = append(e.sequence.entries, e)
		changed.add(e.sequence)
	}
}

func (q *Queue) sequenceOf(r route) *sequence {
	if q.routes[r] == nil {
		q.routes[r] = &sequence{route: r}
	}
	return q.routes[r]
}

// Close keeps the queue from starting further attempts. It need not abort the running ones, because
// [Holder.Hold] does that when the key stops.
func (q *Queue) Close() {
	q.endLifetime()
	q.beginDraining() // or the runner's context would keep that of the queue
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.entries {
		e.sequence.stopTimer()
	}
	q.expireStuckCount()

	q.runner.mu.Lock()
	defer q.runner.mu.Unlock()
	if q.runner.queues[q.id] == q {
		delete(q.runner.queues, q.id)
	}
}

// find returns the queue's copy of an entry.
func (q *Queue) find(token string) (_ jobrow.Entry, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.entries[token]; e != nil {
		return e.Entry, true
	}
	return jobrow.Entry{}, false
}

// dropUnamended runs after a successful [Row.Amend] of messages. The State has reported that write by then,
// so each message in the queue should show its amendment. A message that does not is no longer in the row, as
// after a lost report or a restore. dropUnamended drops it, because the queue would otherwise deliver it
// again and again.
func (q *Queue) dropUnamended(amendments []jobrow.Amendment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var gone []string
	for _, a := range amendments {
		if e := q.entries[a.Token]; e != nil && !showsIn(a, e.Entry) {
			gone = append(gone, a.Token)
		}
	}
	q.apply(jobrow.Report{Removed: gone})
}

// showsIn reports whether a message already has the progress that the amendment records.
func showsIn(a jobrow.Amendment, message jobrow.Entry) bool {
	isPostponed := a.Sent || message.At >= a.At
	return !a.Remove && (message.Sent || !a.Sent) && message.Stamp >= a.Stamp && isPostponed
}
