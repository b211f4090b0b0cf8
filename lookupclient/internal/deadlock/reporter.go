// Package deadlock reports a member's queued nested calls to the leader, which finds the cycles
// among all members. A call that waits briefly, or behind a handler that calls nothing, costs no report.
// If reports fail, nothing is rejected here, and each call waits for its kind's QueueTimeout.
package deadlock

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

const (
	// interval is the time between two reports.
	interval = 20 * time.Millisecond
	// overdueAfter lets a cycle end by itself, as it does if one of its calls has a short timeout.
	overdueAfter = 250 * time.Millisecond
	// reportTimeout limits a report, and is also the backoff after a failed one.
	reportTimeout = time.Second
)

// Reporter has the waiting calls of one member. It is safe for concurrent use.
type Reporter struct {
	ctx    context.Context
	leader apiv1.MembersClient
	id     uint64

	mu      sync.Mutex
	calls   map[*call]struct{}
	running bool // a step is scheduled or running

	reported bool // the leader may have waits of this member; only step uses it
}

type call struct {
	callers []uint64
	holder  func() uint64
	began   time.Time
	victim  chan struct{}
}

// edge identifies a reported wait.
type edge struct{ caller, holder uint64 }

// NewReporter returns a reporter whose reports end with ctx.
func NewReporter(ctx context.Context, leader apiv1.MembersClient) *Reporter {
	return &Reporter{ctx: ctx, leader: leader, id: rand.Uint64(), calls: map[*call]struct{}{}}
}

// Watch reports that the turns in callers wait for a queued call, until stop is called. holder
// returns the turn behind which it is queued, or zero if that turn has made no call. victim is closed
// if the call must be rejected.
func (r *Reporter) Watch(callers []uint64, holder func() uint64) (victim <-chan struct{}, stop func()) {
	c := &call{callers, holder, time.Now(), make(chan struct{})}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls[c] = struct{}{}
	if !r.running {
		r.running = true
		time.AfterFunc(interval, r.step)
	}
	return c.victim, func() { r.remove(c) }
}

func (r *Reporter) remove(c *call) (found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, found = r.calls[c]
	delete(r.calls, c)
	return found
}

func (r *Reporter) step() {
	delay := interval
	if err := r.report(); err != nil {
		delay = reportTimeout // there is no leader; the queue's timeout still applies
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = len(r.calls) > 0 || r.reported
	if r.running {
		time.AfterFunc(delay, r.step)
	}
}

func (r *Reporter) report() error {
	waits, calls := r.collect()
	if len(waits) == 0 && !r.reported {
		return nil
	}
	r.reported = len(waits) > 0
	ctx, cancel := context.WithTimeout(r.ctx, reportTimeout)
	defer cancel()
	resp, err := r.leader.ReportWaits(ctx, &apiv1.ReportWaitsRequest{Reporter: r.id, Waits: waits})
	for _, w := range resp.GetVictims() {
		for _, c := range calls[edge{w.Caller, w.Holder}] {
			if c.holder() == w.Holder && r.remove(c) {
				close(c.victim)
			}
		}
	}
	return err
}

// collect returns the waits to report, and their calls. If they are too many, each report has others.
func (r *Reporter) collect() (waits []*apiv1.TurnWait, calls map[edge][]*call) {
	r.mu.Lock()
	all := slices.Collect(maps.Keys(r.calls))
	r.mu.Unlock()
	calls = map[edge][]*call{}
	for _, c := range all {
		holder, waited := c.holder(), time.Since(c.began)
		if holder == 0 || waited < interval/4 {
			continue
		}
		for _, caller := range c.callers {
			if len(waits) == apiv1.BatchMax {
				return waits, calls
			}
			waits = append(waits, &apiv1.TurnWait{Caller: caller, Holder: holder, Overdue: waited >= overdueAfter})
			calls[edge{caller, holder}] = append(calls[edge{caller, holder}], c)
		}
	}
	return waits, calls
}
