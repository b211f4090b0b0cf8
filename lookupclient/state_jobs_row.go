package lookupclient

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// This file stores the header of an activation's row, and keeps the key's alarm and the runner in step with
// that header.
//
// If a key's owner crashes, only the alarm makes the cluster activate the key again. So every stored job and
// message must have an alarm. Three rules ensure that:
//
//  1. The alarm is set before the write that adds the entry, in the same turn.
//  2. Only a later turn postpones or ends the alarm, and it decides by the stored header.
//  3. After a write with an unknown outcome, the activation stops, so it has no later turn. The claim of the
//     next activation then keeps that write from being applied late.
//
// The cluster has a limited number of alarms, so a key without entries gives its alarm up: see giveUpAlarm.
//
// A State without jobs and messages may load a row that another release has given some. It only keeps that header: it
// starts no entry, and ends no alarm that an entry needs. The entries wait for a release that has their handlers.

// keyJobs is the part of a stateCell for a row that may have a header. It implements [keywork.Row].
type keyJobs[T any] struct {
	cell    *stateCell[T]
	binding *jobhook.Binding // the row that has the header
	stored  atomic.Pointer[jobrow.Header]
	queue   *keywork.Queue // nil until there is an entry; the load or a write sets it, before any job runs

	isWritten bool // a write of this activation has succeeded; only changes and writes use it
}

// storedHeader returns the header of the last load or successful write, or nil if the State has no jobs and the row
// has no header.
func (c *stateCell[T]) storedHeader() *jobrow.Header {
	if c.jobs == nil {
		return nil
	}
	return c.jobs.stored.Load()
}

// loadJobs keeps the header that a claim has read, and reports its entries to the runner, which starts those
// that are due.
func (c *stateCell[T]) loadJobs(claim *jobhook.Call) error {
	a := c.activation
	bind := claim.BindIfHeader
	if c.state.hasJobs() {
		bind = claim.Bind
	}
	binding, text, err := bind(c.state.table, a.Identity)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	case binding == nil:
		return nil
	case c.state.hasJobs() && !c.kind.mayLoadJobs:
		return fmt.Errorf("%w: register the jobs and messages of kind %s before the member joins", ErrInvalid, a.Identity.Kind)
	}
	h, err := jobrow.ParseHeader(text)
	if err != nil {
		return fmt.Errorf("load %v: %w", a.Identity, err)
	}
	c.jobs = &keyJobs[T]{cell: c, binding: binding}
	c.jobs.record(h, new(jobrow.Header).ChangeTo(h).Report)
	return nil
}

// prepareWrite sets the alarm that the next header needs, and so must precede its write. It returns the
// function to call once that header is stored.
func (j *keyJobs[T]) prepareWrite(ctx context.Context, next *jobrow.Header) (onStored func(), _ error) {
	previous := j.stored.Load()
	change := previous.ChangeTo(next)
	if change.AlarmMs != 0 {
		if err := j.cell.host.setAlarm(ctx, jobrow.AlarmTime(change.AlarmMs)); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotWritten, err)
		}
	}
	return func() {
		j.isWritten = true
		j.record(next, change.Report)
		j.giveUpAlarm(ctx, previous)
	}, nil
}

// giveUpAlarm makes the alarm come within seconds, if the row has no entry. obsolete is the header for which the
// alarm was set: one that a write has replaced, or whose own write was rejected.
//
// The alarm's call then ends the alarm by rule 2, or postpones it to a new entry or the application's deadline.
// So nothing can be lost. A job that was due has such an alarm already, and costs no call to the cluster.
func (j *keyJobs[T]) giveUpAlarm(ctx context.Context, obsolete *jobrow.Header) {
	if j.stored.Load().HasEntries() || !obsolete.HasEntries() {
		return
	}
	if isDistant := obsolete.EarliestMs() > jobrow.AlarmTime(0).UnixMilli(); isDistant {
		_ = j.cell.host.setAlarm(ctx, time.Time{}) // it does not wait, and so cannot fail
	}
}

// record makes h the stored header, and reports its difference from the previous header to the runner.
func (j *keyJobs[T]) record(h *jobrow.Header, report jobrow.Report) {
	j.stored.Store(h.AsStored())
	if isUnchanged := len(report.Put) == 0 && len(report.Removed) == 0; isUnchanged || !j.cell.state.hasJobs() {
		return
	}
	if j.queue == nil {
		j.queue = j.cell.host.newQueue(j)
	}
	if j.queue != nil { // an activation without a member has no queue
		if slices.ContainsFunc(report.Put, func(e jobrow.Entry) bool { return e.IsMessage() }) {
			report.Commit = j.commit()
		}
		j.queue.Report(report)
	}
}

// commit returns the state of the row after its last load or successful write.
func (j *keyJobs[T]) commit() jobrow.Commit { return j.binding.Commit(&j.cell.confirmed) }

// jobsAlarm returns the time of the alarm that the stored entries need, or the zero time.
func (c *stateCell[T]) jobsAlarm() (time.Time, error) {
	h := c.storedHeader()
	switch {
	// A write has failed. It may still be applied and add an entry, so the alarm must stay as it is.
	case h != nil && c.value.Load() == nil:
		return time.Time{}, errStateUnknown
	case !h.HasEntries():
		return time.Time{}, nil
	}
	return jobrow.AlarmTime(h.EarliestMs()), nil
}

func (c *stateCell[T]) jobRow() keywork.Row {
	if c.jobs == nil || !c.state.hasJobs() {
		return nil
	}
	return c.jobs
}

// Load implements [keywork.Row]. It has nothing to do, because the activation has begun with a load.
func (j *keyJobs[T]) Load(context.Context) error { return nil }

// Enter implements [keywork.Row]. It has nothing to do, because the activation itself knows whether it is in use.
func (j *keyJobs[T]) Enter(bool) (leave func()) { return func() {} }

// HasJob implements [keywork.Row].
func (j *keyJobs[T]) HasJob(name string) bool { return j.cell.state.handlers.job(name) != nil }

// Policy implements [keywork.Row].
func (j *keyJobs[T]) Policy(_ context.Context, name string) (jobrow.Policy, error) {
	return j.cell.state.handlers.job(name).policy, nil
}

// Amend implements [keywork.Row].
func (j *keyJobs[T]) Amend(ctx context.Context, amendments []jobrow.Amendment) error {
	_, err := j.store(ctx, func(_ *T, h *jobrow.Header) (*jobrow.Header, error) { return h.Amended(amendments), nil })
	return err
}

// store waits for a turn, and stores an edit. The edit shares its write with the key's other changes, as in
// State.Batch.
func (j *keyJobs[T]) store(ctx context.Context, edit rowEdit[T]) (v T, err error) {
	err = j.cell.host.takeTurn(ctx, func(ctx context.Context, turn *gate.Turn) (err error) {
		v, err = j.cell.runInBatch(ctx, turn, edit)
		return err
	})
	return v, err
}
