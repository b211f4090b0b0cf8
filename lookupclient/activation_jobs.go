package lookupclient

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
)

// hostedJobs is what the jobs and messages of all activations of one member share. It is safe for concurrent
// use.
type hostedJobs struct {
	table   *activationTable
	runner  *runner.Runner
	canSend bool // a service.Service runs the member, and delivers its messages
}

// newHostedJobs returns nil if none of the member's kinds has jobs.
func newHostedJobs(t *activationTable) *hostedJobs {
	if !t.host.config.hasJobs() {
		return nil
	}
	deliver := t.host.config.deliver
	x := &hostedJobs{table: t, canSend: deliver != nil}
	if !x.canSend {
		// This member cannot send, but a row that it loads may contain messages that another process has stored.
		deliver = func(context.Context, jobrow.Delivery) (jobrow.Ack, error) { return jobrow.Ack{}, ErrNoService }
	}
	x.runner = runner.NewRunner(runner.Config{Deliver: deliver, Observe: x.observe, TracerProvider: t.host.client.tracerProvider})
	return x
}

// observe counts an attempt to run a job or to deliver a message, and logs the attempt if it has failed. Many
// identities can fail for the same reason, so the log gets only an occasional example for each kind and job
// name.
func (x *hostedJobs) observe(a runner.Attempt) {
	x.table.kinds[a.Identity.Kind].metrics.attempted(a)
	if a.Err == nil {
		return
	}
	message := a.Summary()
	suppressed, ok := x.table.host.warnings.limiter.AllowCount(warningKey{message: message, kind: a.Identity.Kind, job: a.Name})
	if !ok {
		return
	}
	attributes := []any{"kind", a.Identity.Kind, "identity", a.Identity.String(), "job", a.Name}
	if a.To != "" {
		attributes = append(attributes, "to", a.To)
	}
	attributes = append(attributes, "attempt", a.Number)
	if !a.Next.IsZero() {
		attributes = append(attributes, "next", a.Next)
	}
	attributes = append(attributes, "error", a.Err, "more", suppressed)
	go x.table.host.logger().Warn(message, attributes...) // the runner must not wait for a slow logger
}

// jobRunner returns the runner of all the member's jobs, or nil if no kind has jobs. stopTime is the longest
// time that a graceful stop gives to the jobs of any kind.
func (t *activationTable) jobRunner() (_ *runner.Runner, stopTime time.Duration) {
	if t.host.jobs == nil {
		return nil, 0
	}
	for _, k := range t.kinds {
		if k.hasJobs() {
			stopTime = max(stopTime, k.jobStopTime())
		}
	}
	return t.host.jobs.runner, stopTime
}

// newQueue returns the queue that starts the jobs and messages of the activation's row, until the activation
// ends. It returns nil if the activation has no member.
func (h stateHost) newQueue(row runner.Row) *runner.Queue {
	a := h.a
	if !a.hasMember() {
		return nil
	}
	queue := a.host().jobs.runner.NewQueue(a.Identity, a.Epoch, hostedKey{row, a})
	privateActivation{a}.DrainJobsWith(queue.Drain, a.kind.jobStopTime())
	// Activation.Context would turn off the default IdleTimeout, but a key whose jobs only wait may become idle.
	context.AfterFunc(a.scope.Context(), queue.Close)
	return queue
}

// hostedKey implements [runner.Key]. The State provides the methods for the row, and the activation the others.
type hostedKey struct {
	runner.Row
	a *Activation
}

func (k hostedKey) Hold(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error {
	return privateActivation{k.a}.HoldForAttempt(ctx, isDelivery, work)
}

func (k hostedKey) Move(wakeAt time.Time) { privateActivation{k.a}.MoveForJob(wakeAt) }

// Receive stores a delivery of messages. The caller must be a handler of the activation.
func (p privateActivation) Receive(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	a := p.a
	if !a.kind.hasJobs() {
		return jobrow.Ack{}, fmt.Errorf("in the receiver's release, kind %s has no messages", a.Identity.Kind)
	}
	defer p.BeginStoredWork()()
	ack, err := a.cell.receive(ctx, d)
	if err == nil && ack.WaitsForReceiver() {
		a.host().warnings.callbackFailed(jobrow.WaitSummary, a.Identity, fmt.Errorf("from %s: %s", d.From, ack.Failure))
	}
	return ack, err
}
