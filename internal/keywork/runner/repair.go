package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file has an operator's repairs of a key: a retry and a drop. Both are amendments, so a State needs no code for
// them. An operator names an entry by its [jobrow.IdempotencyKey], because that is the token which the application sees.

var (
	// ErrNoSuchEntry is the error of a repair that has changed nothing, because the key has no such job or message.
	ErrNoSuchEntry = errors.New("the job or message has just finished, or was canceled")
	// ErrMayBeDropped wraps the error of a drop's write, which may still take effect.
	ErrMayBeDropped = errors.New("the drop may or may not be stored")

	errRepaired = errors.New("an operator has retried or dropped it")
)

// repair is the running repair of a queue. The queue's mutex guards it.
type repair struct {
	done chan struct{}
	// held has the sequences that may start no attempt. A sequence's channel is closed, and then nil, once its attempt
	// has ended.
	held map[*sequence]chan struct{}

	dropping  string // the token of the job that is being dropped
	isDropped bool
}

// inRepair calls work once the queue has no other repair. It then lets the held sequences run again.
func (q *Queue) inRepair(ctx context.Context, work func() error) error {
	q.mu.Lock()
	for q.repair != nil {
		done := q.repair.done
		q.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		q.mu.Lock()
	}
	r := &repair{done: make(chan struct{}), held: map[*sequence]chan struct{}{}}
	q.repair = r
	q.mu.Unlock()

	err := work()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.repair = nil
	close(r.done)
	for seq := range r.held {
		seq.pausedUntil = 0
		q.plan(seq)
	}
	return err
}

// hold keeps a sequence from starting an attempt until the repair has ended, and aborts its running one. It returns a
// channel that is closed once that attempt has ended. The caller holds mu.
func (r *repair) hold(seq *sequence) <-chan struct{} {
	ended := make(chan struct{})
	r.held[seq] = ended
	if seq.cancel != nil {
		seq.cancel(errRepaired)
	}
	r.holds(seq)
	return ended
}

// holds reports whether a sequence is held, and signals if its attempt has ended. r may be nil.
func (r *repair) holds(seq *sequence) bool {
	if r == nil {
		return false
	}
	ended, isHeld := r.held[seq]
	if ended != nil && seq.cancel == nil {
		close(ended)
		r.held[seq] = nil
	}
	return isHeld
}

func awaitAll(ctx context.Context, channels ...<-chan struct{}) error {
	for _, c := range channels {
		select {
		case <-c:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// IsOverdue reports whether an entry has been due for as long as makes a failing one stuck. Unless it is running, its
// key cannot be activated, or has lost its alarm.
func IsOverdue(e *jobrow.Entry, now time.Time) bool { return e.At <= now.Add(-stuckWait).UnixMilli() }

// Selection selects entries for an operator. An empty field matches all.
type Selection struct{ Token, Name string }

// Matches reports whether an entry is pending and selected.
func (s Selection) Matches(e *jobrow.Entry) bool {
	hasToken := s.Token == "" || s.Token == jobrow.IdempotencyKey(e.Token)
	hasName := s.Name == "" || s.Name == e.Name
	return e.IsPending() && hasToken && hasName
}

// Retried counts the selected entries by what [Queue.Retry] has done with them.
type Retried struct {
	Started, Aborted                   int // the aborted ones also count as started
	Running, Scheduled, WithoutHandler int // these were left alone
}

// Retry makes the selected entries due now, with their tokens and their counts of attempts. It skips a job that has not
// failed, and whose time has not come: it could be an expiry.
//
// Retry aborts and repeats a job that hangs, or that is running and is selected by its token. An attempt that has begun
// after the time of the operator's request already is the retry.
func (q *Queue) Retry(ctx context.Context, s Selection, requested time.Time) (counts Retried, _ error) {
	err := q.inRepair(ctx, func() error {
		q.mu.Lock()
		var attempts []<-chan struct{}
		var aborted []*sequence
		for _, e := range q.entries {
			if !s.Matches(&e.Entry) {
				continue
			}
			if _, isHeld := q.repair.held[e.sequence]; isHeld { // by another message of the route
				counts.Started++
			} else if q.countRetry(&counts, e, s.Token != "", requested) {
				if e.sequence.cancel != nil {
					aborted = append(aborted, e.sequence)
				}
				attempts = append(attempts, q.repair.hold(e.sequence))
			}
		}
		q.mu.Unlock()
		if counts == (Retried{}) {
			return ErrNoSuchEntry
		}
		if err := awaitAll(ctx, attempts...); err != nil {
			return err
		}

		q.mu.Lock()
		for _, seq := range aborted {
			seq.history.hasOutcome = true // or the record of its start would make the job a suspect of a crash
		}
		var amendments []jobrow.Amendment
		for seq := range q.repair.held {
			amendments = append(amendments, seq.advancements()...)
		}
		q.mu.Unlock()
		return q.amendAlone(ctx, amendments)
	})
	return counts, err
}

// countRetry counts a selected entry, and reports whether its sequence must be started. The caller holds mu.
func (q *Queue) countRetry(counts *Retried, e *entry, isNamed bool, requested time.Time) (needsStart bool) {
	isJob, handler := !e.IsMessage(), e.sequence.handler
	hasAttempt := e.sequence.cancel != nil
	awaitsItsTime := e.At > time.Now().UnixMilli() && !e.HasFailed() && e.Suspects == 0
	switch {
	case handler != nil && !handler.began.Before(requested):
		counts.Started++
	case handler != nil && (isNamed || e.stuck&hangs != 0):
		counts.Started++
		counts.Aborted++
		return true
	case isJob && !hasAttempt && awaitsItsTime:
		counts.Scheduled++
	case isJob && !q.key.HasJob(e.Name):
		counts.WithoutHandler++
	case hasAttempt:
		counts.Running++
	default:
		counts.Started++
		return true
	}
	return false
}

// advancements returns the amendments that make all entries of a sequence due. The caller holds mu.
func (seq *sequence) advancements() (amendments []jobrow.Amendment) {
	now := time.Now().UnixMilli()
	for _, e := range seq.entries {
		if e.At > now {
			amendments = append(amendments, jobrow.Amendment{Token: e.Token, At: now})
		}
	}
	return amendments
}

// Drop removes the job or the message with a token. If it returns nil, that job has stored no result, and never will. A
// message may have been applied, or may still be by a delivery that is in flight, but only once.
func (q *Queue) Drop(ctx context.Context, token string) error {
	return q.inRepair(ctx, func() error {
		for tried := ""; ; {
			e, ok := q.findPending(token)
			if !ok || e.Token == tried {
				return ErrNoSuchEntry
			}
			if e.IsMessage() {
				return q.dropMessage(ctx, e)
			}
			if isDropped, err := q.dropJob(ctx, e.Token); isDropped || err != nil {
				return err
			}
			tried = e.Token // the application may have replaced the job with a retry of its own
		}
	})
}

func (q *Queue) findPending(token string) (_ jobrow.Entry, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.entries {
		if (Selection{Token: token}).Matches(&e.Entry) {
			return e.Entry, true
		}
	}
	return jobrow.Entry{}, false
}

// dropJob removes a job as a cancellation does: the write comes first, and its report aborts a running attempt. The job's
// result may be stored just before that write, which then finds nothing to remove. Only the State's report tells the two
// cases apart: see [repair.observe].
func (q *Queue) dropJob(ctx context.Context, token string) (isDropped bool, _ error) {
	q.mu.Lock()
	r := q.repair
	r.dropping, r.isDropped = token, false
	q.mu.Unlock()
	if err := q.amendAlone(ctx, []jobrow.Amendment{{Token: token, Remove: true}}); err != nil {
		return false, errors.Join(ErrMayBeDropped, err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return r.isDropped, nil
}

// observe notes whether a write has removed the job that is being dropped. [jobrow.Report.Removed] never lists a job that its own
// result has removed. r may be nil.
func (r *repair) observe(report jobrow.Report) {
	if r != nil && slices.Contains(report.Removed, r.dropping) {
		isRetry := func(e jobrow.Entry) bool { return jobrow.IdempotencyKey(e.Token) == jobrow.IdempotencyKey(r.dropping) }
		r.isDropped = !slices.ContainsFunc(report.Put, isRetry)
	}
}

// dropMessage marks a message as sent, and does not remove it. The receiver may have applied the message, and must then be
// told to forget its delivery record. That step also raises the receiver's floor, which refuses any late copy.
//
// If that step is what fails, as when the receiver's kind does not exist, a second drop removes the entry. A delivery
// record then stays in the receiver's row, where it still keeps the message from being applied twice.
func (q *Queue) dropMessage(ctx context.Context, m jobrow.Entry) error {
	q.mu.Lock()
	e := q.entries[m.Token]
	if e == nil || e.Sent != m.Sent {
		q.mu.Unlock()
		return ErrNoSuchEntry
	}
	seq := e.sequence
	delivery := q.repair.hold(seq) // or its failure could be stored after the drop
	q.mu.Unlock()
	if err := awaitAll(ctx, delivery); err != nil {
		return err
	}

	q.mu.Lock()
	hasArrived := e.sequence != seq
	drop := jobrow.Amendment{Token: m.Token, Remove: true}
	if !m.Sent {
		drop = sentAmendment(e.Entry, time.Now())
		drop.At = time.Now().UnixMilli() // a late copy can apply until the delivery record is forgotten
	}
	// The messages behind this one have its backoff.
	amendments := slices.DeleteFunc(seq.advancements(), func(a jobrow.Amendment) bool { return a.Token == m.Token })
	q.mu.Unlock()
	if hasArrived {
		return ErrNoSuchEntry
	}
	if err := q.amendAlone(ctx, append(amendments, drop)); err != nil {
		return errors.Join(ErrMayBeDropped, err)
	}
	return nil
}

// Running returns the jobs whose handlers are running, by the tokens that an operator sees.
func (q *Queue) Running() map[string]RunningJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	running := map[string]RunningJob{}
	for _, e := range q.entries {
		if call := e.sequence.handler; call != nil {
			running[jobrow.IdempotencyKey(e.Token)] = RunningJob{Since: call.began, Hangs: e.stuck&hangs != 0}
		}
	}
	return running
}

// RunningJob describes the running attempt of a job.
type RunningJob struct {
	Since time.Time
	Hangs bool
}

// ForgetStuck ends the count of a key's stuck entries, unless that count is from a later epoch. Call it when another
// process has loaded the key.
func (r *Runner) ForgetStuck(id placement.Identity, epoch placement.Epoch) {
	r.stuck.set(id, stuckKey{epoch: epoch})
}
