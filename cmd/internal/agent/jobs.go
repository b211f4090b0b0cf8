package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file runs the jobs of a service in Node.js or Python. Package jobs decides when a job runs. The
// service's State stores the jobs and calls their handlers, and the agent reaches that State over a link.
// docs/internals/jobs.md has the design.

// amendTimeout limits the wait for a State to store an amendment. Without it, a write that hangs would keep
// its job or message from being attempted again.
const amendTimeout = 30 * time.Second

var (
	errNoJobs = errors.New("the service has no State with jobs or messages for this kind: " +
		"deploy a release that has one, or remove the kind's --route")
	errAmendTimeout = errors.New("the State has not stored the attempt within " + amendTimeout.String())
)

// jobQueues has a [runner.Queue] for each activation whose State has reported a job or a message. It is safe
// for concurrent use.
type jobQueues struct {
	run    *run
	runner *runner.Runner
	// overdue is done once the stop of the run has waited for the jobs. No key's stop then waits a second time.
	overdue    context.Context
	setOverdue context.CancelFunc

	mu     sync.Mutex
	queues map[*lookupclient.Activation]*runner.Queue
}

func newJobQueues(r *run) *jobQueues {
	shared := runner.NewRunner(runner.Config{
		Deliver:        r.deliver,
		Observe:        r.report.jobAttempt,
		TracerProvider: r.report.jobs.tracerProvider,
	})
	r.report.jobs.runner.Store(shared)
	j := &jobQueues{run: r, runner: shared, queues: map[*lookupclient.Activation]*runner.Queue{}}
	j.overdue, j.setOverdue = context.WithCancel(context.Background())
	return j
}

// report handles [link.OpStored], with which a State reports a load or a write. If the activation with that
// epoch has already ended, the report is ignored: the key's alarm makes the next owner load the same entries.
func (j *jobQueues) report(id placement.Identity, epoch placement.Epoch, report *jobrow.Report) {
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
	// The runner may deliver a message before its stored time, so a sweep must not release the key after its visit.
	isMessage := func(e jobrow.Entry) bool { return e.IsMessage() }
	if report.IsWhole && slices.ContainsFunc(report.Put, isMessage) {
		j.run.keys.ObserveAlarm(a)
	}
	if q != nil {
		q.Report(*report)
	}
}

// open creates the queue of an activation, and removes it when the activation ends. The caller holds mu.
func (j *jobQueues) open(a *lookupclient.Activation) *runner.Queue {
	q := j.runner.NewQueue(a.Identity, a.Epoch, linkedKey{j.run, a})
	j.queues[a] = q
	drain := func() <-chan struct{} { return j.drain(q) }
	private.Of(a).DrainJobsWith(drain, j.run.plan.Serve)
	context.AfterFunc(a.Context(), func() {
		q.Close()
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.queues, a)
	})
	return q
}

// drain begins the graceful stop of one key, and returns the channel for which that stop waits.
func (j *jobQueues) drain(q *runner.Queue) <-chan struct{} {
	finished := q.Drain()
	if j.overdue.Err() != nil {
		return j.overdue.Done()
	}
	return finished
}

// linkedKey implements [runner.Key] for one activation, with calls over the link to the State of its kind.
type linkedKey struct {
	run        *run
	activation *lookupclient.Activation
}

func (k linkedKey) Hold(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error {
	r, a := k.run, k.activation
	select {
	// An alarm can activate a key before the agent has compared the service's tables with those of the others.
	case <-r.joined:
	case <-a.Stopping():
		return errKeyStops
	}
	return private.Of(a).HoldForAttempt(ctx, isDelivery, func(ctx context.Context) error {
		// The agent's own table of keys also releases keys that are not in use, so a job must count there too. A
		// delivery does not count, or a sender whose receiver finds no room would never make that room.
		if !isDelivery {
			r.keys.Enter(a.Identity)
			defer r.keys.Leave(a.Identity)
		}
		r.keys.ObserveAlarm(a)
		return work(ctx)
	})
}

func (k linkedKey) HasJob(name string) bool {
	return k.run.links.HasJob(k.activation.Identity.Kind, name)
}

func (k linkedKey) Policy(ctx context.Context, name string) (jobrow.Policy, error) {
	policy, err := k.run.links.PolicyOf(ctx, k.activation.Identity.Kind, name)
	return policy, explainNoState(err)
}

func (k linkedKey) Run(ctx context.Context, token string, attempt int) error {
	call := link.Frame{Op: link.OpRun, Token: token, Attempt: attempt, TraceParent: jobrow.TraceParent(ctx)}
	_, err := callJobs(ctx, k.run.links, k.activation, call)
	return err
}

func (k linkedKey) Amend(ctx context.Context, amendments []jobrow.Amendment) error {
	ctx, cancel := context.WithTimeoutCause(ctx, amendTimeout, errAmendTimeout)
	defer cancel()
	_, err := callJobs(ctx, k.run.links, k.activation, link.Frame{Op: link.OpAmend, Amendments: amendments})
	return err
}

func (k linkedKey) Move(wakeAt time.Time) { private.Of(k.activation).MoveForJob(wakeAt) }

// callJobs sends a call for an activation to the State that handles the jobs of its kind, and returns the
// reply.
func callJobs(ctx context.Context, links *link.Server, a *lookupclient.Activation, call link.Frame) (link.Frame, error) {
	call.Key, call.Epoch = a.Identity.Key, a.Epoch
	reply, err := links.CallJobs(ctx, a.Identity.Kind, call)
	return reply, explainNoState(err)
}

func explainNoState(err error) error {
	if errors.Is(err, link.ErrNoState) {
		return errNoJobs
	}
	return err
}
