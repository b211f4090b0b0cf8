package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file connects package jobs to the links of a run. docs/internals/jobs.md has the design.

// amendTimeout frees an attempt whose write hangs.
const amendTimeout = 30 * time.Second

var (
	errNoJobs       = errors.New("the service has no State with jobs or messages for this kind: deploy a release that has one")
	errAmendTimeout = errors.New("the State has not stored the attempt within " + amendTimeout.String())
)

// jobQueues has a queue for each activation that has reported an entry. It is safe for concurrent use.
type jobQueues struct {
	run    *run
	runner *jobs.Runner

	mu     sync.Mutex
	queues map[*lookupclient.Activation]*jobs.Queue
}

func newJobQueues(r *run) *jobQueues {
	runner := jobs.NewRunner(jobs.Config{Deliver: r.deliver, Observe: r.report.jobAttempt})
	return &jobQueues{run: r, runner: runner, queues: map[*lookupclient.Activation]*jobs.Queue{}}
}

// report handles [link.OpStored]. It ignores an epoch that has ended: the alarm wakes the key's next owner.
func (j *jobQueues) report(id placement.Identity, epoch placement.Epoch, report *jobs.Report) {
	a := j.run.keys.Find(id, epoch)
	if a == nil || report == nil {
		return
	}
	j.mu.Lock()
	q := j.queues[a]
	if q == nil && len(report.Put) > 0 {
		q = j.open(a)
	}
	j.mu.Unlock()
	if q != nil {
		q.Report(*report)
	}
}

// open adds a queue until the activation ends. The caller holds mu.
func (j *jobQueues) open(a *lookupclient.Activation) *jobs.Queue {
	q := j.runner.NewQueue(a.Identity, a.Epoch, linkedKey{j.run, a})
	j.queues[a] = q
	context.AfterFunc(a.Context(), func() {
		q.Close()
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.queues, a)
	})
	return q
}

// linkedKey implements [jobs.Key] with calls to the kind's State.
type linkedKey struct {
	run        *run
	activation *lookupclient.Activation
}

func (k linkedKey) Hold(ctx context.Context, work func(ctx context.Context) error) error {
	r, a := k.run, k.activation
	select {
	case <-r.tables.joined: // an alarm can arrive before the run has its member
	case <-a.Stopping():
	}
	select {
	case <-a.Stopping():
		return errKeyStops
	default:
	}
	return r.member.Subscribe(ctx, a.Identity, a.Epoch, func(ctx context.Context, _ *lookupclient.Activation) error {
		// The table has reasons of its own to release a key that is not in use.
		r.keys.Enter(a.Identity)
		defer r.keys.Leave(a.Identity)
		r.keys.ObserveAlarm(a)
		return work(ctx)
	})
}

func (k linkedKey) HasJob(name string) bool {
	return k.run.links.HasJob(k.activation.Identity.Kind, name)
}

func (k linkedKey) Run(ctx context.Context, token string, attempt int) error {
	_, err := callJobs(ctx, k.run.links, k.activation, link.Frame{Op: link.OpRun, Token: token, Attempt: attempt})
	return err
}

func (k linkedKey) Amend(ctx context.Context, amendments []jobs.Amendment) error {
	ctx, cancel := context.WithTimeoutCause(ctx, amendTimeout, errAmendTimeout)
	defer cancel()
	_, err := callJobs(ctx, k.run.links, k.activation, link.Frame{Op: link.OpAmend, Amendments: amendments})
	return err
}

func (k linkedKey) Move(wakeAt time.Time) {
	a := k.activation
	_ = k.run.setAlarm(a.Context(), a.Identity, a.Epoch, wakeAt) // otherwise the job's own alarm follows
	a.Stop()
}

// callJobs sends a call for a key to the State that has its jobs.
func callJobs(ctx context.Context, links *link.Server, a *lookupclient.Activation, call link.Frame) (link.Frame, error) {
	call.Key, call.Epoch = a.Identity.Key, a.Epoch
	reply, err := links.CallJobs(ctx, a.Identity.Kind, call)
	if errors.Is(err, link.ErrNoState) {
		err = errNoJobs
	}
	return reply, err
}
