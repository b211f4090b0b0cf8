package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// This file stores the header of an activation's row, and keeps the alarm and the runner in step with it.
//
// Invariant: a stored entry has an alarm. The alarm precedes the write, in the same turn. Only a later turn
// postpones or ends it, by the stored header. After a write with an unknown outcome there is no later turn,
// and the next activation's claim stops that write.

// errHeaderIgnored is the error of a Store that has not handled a row's header.
var errHeaderIgnored = errors.New("jobs and messages need the Store of package sqlstate, " +
	"and a wrapper of that must pass on each call with its context")

// keyJobs is the part of a stateCell for a State with jobs. It implements [jobs.Key].
type keyJobs[T any] struct {
	cell       *stateCell[T]
	activation *Activation
	stored     atomic.Pointer[header]
	queue      *jobs.Queue // nil until there is an entry; only the load and the writes use it
}

// storedHeader returns nil for a State without jobs.
func (c *stateCell[T]) storedHeader() *header {
	if c.jobs == nil {
		return nil
	}
	return c.jobs.stored.Load()
}

// loadJobs keeps the header that a claim has read, and starts its entries that are due.
func (c *stateCell[T]) loadJobs(a *Activation, loaded *jobhook.Header) error {
	if !loaded.IsHandled.Load() {
		return fmt.Errorf("%w: %w", ErrInvalid, errHeaderIgnored)
	}
	if hasJoinedWithout := a.kind != nil && (a.host().jobs == nil || a.kind.Alarm == nil); hasJoinedWithout {
		return fmt.Errorf("%w: register the jobs and messages of kind %s before the member joins", ErrInvalid, a.Identity.Kind)
	}
	h, err := parseHeader(loaded.JSON)
	if err != nil {
		return fmt.Errorf("load %v: %w", a.Identity, err)
	}
	c.jobs = &keyJobs[T]{cell: c, activation: a}
	c.jobs.record(h, new(header).changeTo(h).report)
	return nil
}

// prepareWrite sets the alarm for the next header. It returns the function to call once that is stored.
func (j *keyJobs[T]) prepareWrite(ctx context.Context, next *header) (onStored func(), _ error) {
	a := j.activation
	change := j.stored.Load().changeTo(next)
	if change.alarmMs != 0 {
		if _, err := a.setAlarm(a.writeLifetime(ctx), jobs.AlarmTime(change.alarmMs)); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotWritten, err)
		}
	}
	return func() { j.record(next, change.report) }, nil
}

// record makes h the stored header, and tells the runner.
func (j *keyJobs[T]) record(h *header, report jobs.Report) {
	j.stored.Store(&header{entries: h.entries, receipts: h.receipts, floor: h.floor})
	a := j.activation
	isUnchanged := len(report.Put) == 0 && len(report.Removed) == 0
	if isUnchanged || a.kind == nil { // an application's test may have made a
		return
	}
	if j.queue == nil {
		j.queue = a.host().jobs.runner.NewQueue(a.Identity, a.Epoch, j)
		context.AfterFunc(a.scope.Context(), j.queue.Close)
	}
	j.queue.Report(report)
}

// jobsAlarm returns the time of the alarm that the stored entries need, or the zero time.
func (c *stateCell[T]) jobsAlarm() (time.Time, error) {
	h := c.storedHeader()
	switch {
	case h != nil && c.value.Load() == nil: // the failed write may still add an entry
		return time.Time{}, errStateUnknown
	case !h.hasEntries():
		return time.Time{}, nil
	}
	return jobs.AlarmTime(h.earliestMs()), nil
}

// needsAlarmForJobs reports whether the activation's row has, or may have, a job or a message.
func (a *Activation) needsAlarmForJobs() bool {
	at, err := a.withJobsAlarm(time.Time{})
	return err != nil || !at.IsZero()
}

// withJobsAlarm returns the earlier of a deadline and the alarm of the jobs. The zero time means none.
func (a *Activation) withJobsAlarm(deadline time.Time) (time.Time, error) {
	if a.cell == nil {
		return deadline, nil
	}
	at, err := a.cell.jobsAlarm()
	if deadline.IsZero() || (!at.IsZero() && at.Before(deadline)) {
		return at, err
	}
	return deadline, err
}

// Hold implements [jobs.Key]. A subscriber has no HandlerTimeout, and leaves the default IdleTimeout on.
func (j *keyJobs[T]) Hold(ctx context.Context, work func(ctx context.Context) error) error {
	a := j.activation
	if err := a.awaitConfirmation(ctx); err != nil {
		return err
	}
	return a.serve(newRequest(ctx, a, modeSubscriber), func(ctx context.Context, _ *Activation) error { return work(ctx) })
}

// HasJob implements [jobs.Key].
func (j *keyJobs[T]) HasJob(name string) bool { return j.cell.state.handlers.job(name) != nil }

// Amend implements [jobs.Key].
func (j *keyJobs[T]) Amend(ctx context.Context, amendments []jobs.Amendment) error {
	_, err := j.store(ctx, func(_ *T, h *header) (*header, error) { return h.amended(amendments), nil })
	return err
}

// Move implements [jobs.Key].
func (j *keyJobs[T]) Move(wakeAt time.Time) {
	a := j.activation
	ctx := a.scope.Context()
	if a.awaitConfirmation(ctx) != nil {
		return
	}
	// Without this call, the alarm that the entry already has wakes the key a few seconds later.
	_, _ = a.setAlarm(ctx, wakeAt)
	a.requestStop(ErrLeaving)
}

// store takes a turn for an edit, which shares its write with the key's other changes.
func (j *keyJobs[T]) store(ctx context.Context, edit rowEdit[T]) (v T, err error) {
	r := newRequest(ctx, j.activation, modeInternal)
	err = j.activation.serve(r, func(ctx context.Context, _ *Activation) (err error) {
		v, err = j.cell.runInBatch(ctx, r, edit)
		return err
	})
	return v, err
}
