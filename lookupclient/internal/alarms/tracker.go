package alarms

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/reports"
	"github.com/berth/berth/placement"
)

// Bound is a time by which an activation's alarm is known to be due. The zero value is no bound. It
// is safe for concurrent use.
type Bound struct {
	atMs     atomic.Int64
	disabled atomic.Bool
	calls    uint32 // callbacks that have begun; only the tracker uses it
}

// Disable makes the bound cover nothing from now on.
func (b *Bound) Disable() { b.disabled.Store(true) }

// Disabled reports whether Disable has been called.
func (b *Bound) Disabled() bool { return b.disabled.Load() }

func (b *Bound) lower(atMs int64) { b.atMs.Store(earliest(b.atMs.Load(), atMs)) }

// Covers reports whether a set for atMs can be skipped.
func (b *Bound) Covers(atMs int64) bool {
	bound := b.atMs.Load()
	return bound != 0 && bound <= atMs && !b.disabled.Load()
}

// Set is a request to make an alarm due by a time.
type Set struct {
	Key   reports.Key
	AtMs  int64
	Bound *Bound // of the activation
	// Ends, if not zero, makes this a request to end the alarm with that version. AtMs is then zero.
	Ends uint64
	// IsForStoredWork lets the alarm use the leader's reserve: see [apiv1.AlarmReport].
	IsForStoredWork bool
	// Outcome receives the leader's response. It must have room for that.
	Outcome chan *apiv1.AlarmOutcome

	report *report
}

// call is a running callback, merged with the sets that have succeeded since it began.
type call struct {
	version uint64
	nextMs  int64
	bound   *Bound // learns from the outcome, unless nil
	number  uint32 // bound.calls when it began
}

// Tracker is the state of one incarnation's alarms. It is not safe for concurrent use.
type Tracker struct {
	calls   map[reports.Key]*call
	sets    map[reports.Key][]*Set // those that wait for an outcome
	results map[reports.Key]int    // how many results of callbacks wait for an outcome
	outbox  outbox
}

// NewTracker returns an empty tracker.
func NewTracker() *Tracker {
	return &Tracker{
		calls:   map[reports.Key]*call{},
		sets:    map[reports.Key][]*Set{},
		results: map[reports.Key]int{},
		outbox:  outbox{sent: map[uint64]*report{}},
	}
}

// Add queues a set.
func (tr *Tracker) Add(s *Set) {
	s.report = &report{kind: apiv1.AlarmReport_SET, key: s.Key, atMs: s.AtMs, set: s}
	if s.Ends != 0 {
		s.report.kind, s.report.version = apiv1.AlarmReport_END, s.Ends
	}
	tr.sets[s.Key] = append(tr.sets[s.Key], s)
	tr.outbox.add(s.report)
}

// Remove discards a set, if the tracker has it. The leader may still apply it.
func (tr *Tracker) Remove(s *Set) {
	i := slices.Index(tr.sets[s.Key], s)
	if i < 0 {
		return
	}
	tr.outbox.cancel(s.report)
	tr.sets[s.Key] = slices.Delete(tr.sets[s.Key], i, i+1)
	if len(tr.sets[s.Key]) == 0 {
		delete(tr.sets, s.Key)
	}
}

// Confirmed records the time of the alarm, or zero, that came with an activation's confirmation.
func (tr *Tracker) Confirmed(key reports.Key, bound *Bound, atMs int64) {
	switch c := tr.calls[key]; {
	case bound.calls > 0: // W2: an order can overtake the confirmation
	case c != nil: // the order has started the activation
		tr.bind(key, c, bound)
	default:
		bound.lower(atMs)
	}
}

// Begin records the start of a callback, which End or Fail must follow. It returns false if one is
// running already. bound is nil if the activation has yet to start.
func (tr *Tracker) Begin(key reports.Key, version uint64, bound *Bound) bool {
	if tr.calls[key] != nil {
		return false
	}
	c := &call{version: version}
	tr.calls[key] = c
	if bound != nil {
		tr.bind(key, c, bound)
	}
	return true
}

// HasCall reports whether a callback has begun, and has no result yet.
func (tr *Tracker) HasCall(key reports.Key) bool { return tr.calls[key] != nil }

// bind clears a bound until the outcome of a callback.
func (tr *Tracker) bind(key reports.Key, c *call, bound *Bound) {
	bound.atMs.Store(0) // W2
	bound.calls++
	if !tr.HasOpenResult(key) { // which could still postpone the alarm
		c.bound, c.number = bound, bound.calls
	}
}

// End queues the result of a callback that has succeeded. nextMs is zero if no deadline remains.
func (tr *Tracker) End(key reports.Key, nextMs int64) {
	c := tr.calls[key]
	nextMs = earliest(nextMs, c.nextMs) // W1
	// Outcomes arrive in any order, so the version may already include a set that still waits.
	for _, s := range tr.sets[key] {
		nextMs = earliest(nextMs, s.AtMs)
	}
	tr.addResult(&report{kind: apiv1.AlarmReport_END, key: key, atMs: nextMs, version: c.version})
}

// Fail queues the result of a callback that has failed, or could not start.
func (tr *Tracker) Fail(key reports.Key, failure string) {
	failure = placement.FitText(failure, placement.ReasonBytesMax)
	tr.addResult(&report{kind: apiv1.AlarmReport_FAIL, key: key, failure: failure})
}

func (tr *Tracker) addResult(r *report) {
	r.call = tr.calls[r.key]
	delete(tr.calls, r.key)
	tr.results[r.key]++
	tr.outbox.add(r)
}

// HasOpenResult reports whether the result of a callback waits for its outcome.
func (tr *Tracker) HasOpenResult(key reports.Key) bool { return tr.results[key] > 0 }

// HandleOutcome handles the leader's response to a report.
func (tr *Tracker) HandleOutcome(o *apiv1.AlarmOutcome) {
	r := tr.outbox.acknowledge(o.GetNonce())
	switch {
	case r == nil:
	case r.set != nil:
		tr.finishSet(r.set, o)
	case tr.results[r.key] > 1:
		tr.results[r.key]--
	default:
		delete(tr.results, r.key)
		if c := r.call; c != nil && c.bound != nil && c.bound.calls == c.number { // W2
			c.bound.lower(o.AlarmMs)
		}
	}
}

func (tr *Tracker) finishSet(s *Set, o *apiv1.AlarmOutcome) {
	tr.Remove(s)
	if o.Reason == "" {
		s.Bound.lower(s.AtMs)
		if c := tr.calls[s.Key]; c != nil {
			c.version = max(c.version, o.Version)
			c.nextMs = earliest(c.nextMs, s.AtMs)
		}
	}
	s.Outcome <- o
}

// NextReports returns the reports for the next message to the leader, or nil.
func (tr *Tracker) NextReports(clock func() time.Duration) []*apiv1.AlarmReport {
	return tr.outbox.take(clock)
}

// AwaitsOutcomes reports whether a report was sent and has no outcome.
func (tr *Tracker) AwaitsOutcomes() bool { return len(tr.outbox.sent) > 0 }

// RequeueIfSentBy queues the reports again that were sent at or before a time, and have no outcome.
func (tr *Tracker) RequeueIfSentBy(at time.Duration) { tr.outbox.requeueIfSentBy(at) }

// earliest returns the earlier of two times, where zero means never.
func earliest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
