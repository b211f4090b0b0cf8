package agent

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file gives the member's host the rows of a service in Node.js or Python. The service's State stores the
// jobs and calls their handlers, and the agent reaches that State over a link.
// docs/internals/jobs.md has the design.

// amendTimeout limits the wait for a State to store an amendment. Without it, a write that hangs would keep
// its job or message from being attempted again.
const amendTimeout = 30 * time.Second

var (
	errNoJobs = errors.New("the service has no State with jobs or messages for this kind: " +
		"deploy a release that has one, or remove the kind's --route")
	errNoAck        = errors.New("the State's reply has no ack")
	errAmendTimeout = errors.New("the State has not stored the attempt within " + amendTimeout.String())
)

// jobQueues has a queue for each activation whose State has reported a job or a message. It is safe for
// concurrent use.
type jobQueues struct {
	keys *keys.Table

	mu     sync.Mutex
	queues map[*lookupclient.Activation]*keywork.Queue
}

// report handles [link.OpStored], with which a State reports a load or a write. If the activation with that
// epoch has already ended, the report is ignored: the key's alarm makes the next owner load the same entries.
func (j *jobQueues) report(id placement.Identity, epoch placement.Epoch, report *jobrow.Report) {
	a := j.keys.Find(id, epoch)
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
		j.keys.ObserveAlarm(a)
	}
	if q != nil {
		q.Report(*report)
	}
}

// open creates the queue of an activation, and forgets the queue when the activation ends. The caller holds mu.
func (j *jobQueues) open(a *lookupclient.Activation) *keywork.Queue {
	q := private.Of(a).OpenQueue()
	j.queues[a] = q
	context.AfterFunc(a.Context(), func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.queues, a)
	})
	return q
}

// linkedRow implements [keywork.Row] for one activation, with calls over the link to the State of its kind.
type linkedRow struct {
	links      *link.Server
	keys       *keys.Table
	activation *lookupclient.Activation
}

// Enter tells the agent's own table of keys. That table releases the keys that are not in use, and finds the
// activation for the calls that the State makes meanwhile.
func (k linkedRow) Enter(isUse bool) (leave func()) {
	id := k.activation.Identity
	leave = func() {}
	if isUse {
		k.keys.Enter(id)
		leave = func() { k.keys.Leave(id) }
	}
	k.keys.ObserveAlarm(k.activation)
	return leave
}

// Load makes the State load the key and report its entries. Behind the agent, an activation alone loads nothing.
func (k linkedRow) Load(ctx context.Context) error {
	_, err := k.call(ctx, link.Frame{Op: link.OpVisit})
	return err
}

func (k linkedRow) Receive(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	reply, err := k.call(ctx, link.Frame{Op: link.OpReceive, Delivery: &d})
	switch {
	case err != nil:
		return jobrow.Ack{}, err
	case reply.Ack == nil:
		return jobrow.Ack{}, errNoAck
	}
	return *reply.Ack, nil
}

func (k linkedRow) HasJob(name string) bool {
	return k.links.HasJob(k.activation.Identity.Kind, name)
}

func (k linkedRow) Policy(ctx context.Context, name string) (jobrow.Policy, error) {
	policy, err := k.links.PolicyOf(ctx, k.activation.Identity.Kind, name)
	return policy, explainNoState(err)
}

func (k linkedRow) Run(ctx context.Context, token string, attempt int) error {
	call := link.Frame{Op: link.OpRun, Token: token, Attempt: attempt, TraceParent: jobrow.TraceParent(ctx)}
	_, err := k.call(ctx, call)
	return err
}

func (k linkedRow) Amend(ctx context.Context, amendments []jobrow.Amendment) error {
	ctx, cancel := context.WithTimeoutCause(ctx, amendTimeout, errAmendTimeout)
	defer cancel()
	_, err := k.call(ctx, link.Frame{Op: link.OpAmend, Amendments: amendments})
	return err
}

// call sends a call for the activation to the State that handles the jobs of its kind, and returns the reply.
func (k linkedRow) call(ctx context.Context, call link.Frame) (link.Frame, error) {
	a := k.activation
	call.Key, call.Epoch = a.Identity.Key, a.Epoch
	reply, err := k.links.CallJobs(ctx, a.Identity.Kind, call)
	return reply, explainNoState(err)
}

func explainNoState(err error) error {
	if errors.Is(err, link.ErrNoState) {
		return errNoJobs
	}
	return err
}
