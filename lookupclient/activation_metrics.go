package lookupclient

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/berth/berth/internal/keywork"
)

// kindMetrics records the metrics of one kind on one member. A nil *kindMetrics records nothing.
type kindMetrics struct {
	activations, subscribers metric.Int64UpDownCounter
	starts, stops, attempts  metric.Int64Counter
	queue, handlers, jobs    metric.Float64Histogram

	member, kind attribute.KeyValue
	plain        metric.MeasurementOption            // the member and the kind
	outcomes     map[string]metric.MeasurementOption // the member, the kind and an outcome; read-only
}

// createMetrics creates the metrics of the table's kinds, if the client has a Config.MeterProvider. No
// activation may exist yet.
func (t *activationTable) createMetrics() error {
	metrics := t.host.client.metrics
	if metrics == nil {
		return nil
	}
	b := &instruments{meter: metrics.meter}
	shared := kindMetrics{
		activations: b.upDownCounter("berth.member.activations", "{activation}",
			"Activations that are confirmed and have not finished stopping. Attributes: member, kind."),
		subscribers: b.upDownCounter("berth.member.subscribers", "{subscriber}",
			"Running handlers of Member.Subscribe. Attributes: member, kind."),
		starts: b.counter("berth.member.starts", "{activation}",
			"Activations that were confirmed, or whose Activate failed. "+
				"Attributes: member, kind, outcome (ok or error)."),
		stops: b.counter("berth.member.stops", "{activation}",
			"Confirmed activations that have stopped. Attributes: member, kind, "+
				"cause (requested, leaving, idle, evicted, stopped, crashed, lease_lost, not_owner or closed)."),
		attempts: b.counter("berth.member.job.attempts", "{attempt}",
			"Attempts to run a job or to deliver a message. "+
				"Attributes: kind, name, result (done, aborted, failed, waiting or stuck)."),
		queue: b.durations("berth.member.queue.duration",
			"Time that a request waited for its activation to admit or reject it. "+
				"Attributes: member, kind, outcome (ok, busy or gone)."),
		handlers: b.durations("berth.member.handler.duration",
			"Duration of handlers, except subscribers. Attributes: member, kind, outcome (ok, error or panic)."),
		member: attrMember.String(string(t.host.name)),
	}
	if t.host.config.hasJobs() {
		var err error
		shared.jobs, err = b.meter.Float64Histogram("berth.member.job.duration", metric.WithUnit("s"),
			metric.WithExplicitBucketBoundaries(keywork.DurationBuckets()...),
			metric.WithDescription("Duration of the attempts of jobs, including the write of the result. Attributes: kind, name."))
		b.err = errors.Join(b.err, err, t.observeBacklogs(b.meter, shared.member))
	}
	for name, hosted := range t.kinds {
		k := shared
		k.kind, k.outcomes = attrKind.String(name), map[string]metric.MeasurementOption{}
		k.plain = withAttributes(k.member, k.kind)
		for _, outcome := range []string{"ok", "error", "panic", "busy", "gone"} {
			k.outcomes[outcome] = withAttributes(k.member, k.kind, attrOutcome.String(outcome))
		}
		hosted.metrics = &k
	}
	return b.err
}

// observeBacklogs reports the jobs and messages that are due, until the member stops.
func (t *activationTable) observeBacklogs(meter metric.Meter, member attribute.KeyValue) error {
	waiting, waitingErr := meter.Int64ObservableGauge("berth.member.job.waiting", metric.WithUnit("{job}"),
		metric.WithDescription("Due jobs that are not running, and due messages that have not arrived. "+
			"Attributes: member, kind, name."))
	oldest, oldestErr := meter.Float64ObservableGauge("berth.member.job.oldest", metric.WithUnit("s"),
		metric.WithDescription("Time since the oldest waiting or running job or message became due. "+
			"Attributes: member, kind, name."))
	if err := errors.Join(waitingErr, oldestErr); err != nil {
		return err
	}
	callback, err := meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		for work, backlog := range t.host.workHost().Backlogs() {
			attributes := withAttributes(member, attrKind.String(work.Kind), attribute.String("name", work.Name))
			o.ObserveInt64(waiting, int64(backlog.Waiting), attributes)
			o.ObserveFloat64(oldest, backlog.Oldest.Seconds(), attributes)
		}
		return nil
	}, waiting, oldest)
	if err == nil {
		context.AfterFunc(t.host.ctx, func() { _ = callback.Unregister() })
	}
	return err
}

// failed records that Kind.Activate has failed.
func (k *kindMetrics) failed() {
	if k != nil {
		k.starts.Add(context.Background(), 1, k.outcomes["error"])
	}
}

// confirmed records that the cluster has confirmed an activation.
func (k *kindMetrics) confirmed(a *Activation) {
	if k != nil {
		k.starts.Add(context.Background(), 1, k.outcomes["ok"])
		k.activations.Add(context.Background(), 1, k.plain)
	}
}

// stopped records that an activation has stopped. An activation that was never confirmed has not been counted
// as started, so its stop is not counted either.
func (k *kindMetrics) stopped(a *Activation) {
	if k != nil && a.wasConfirmed() {
		k.activations.Add(context.Background(), -1, k.plain)
		k.stops.Add(context.Background(), 1, withAttributes(k.member, k.kind, attrCause.String(stopLabel(a))))
	}
}

// attempted records the end of an attempt of a job or a message.
func (k *kindMetrics) attempted(a keywork.Attempt) {
	if k != nil {
		name, result := attribute.String("name", a.Name), attribute.String("result", string(a.Result))
		k.attempts.Add(context.Background(), 1, withAttributes(k.kind, name, result))
		if a.Took > 0 {
			k.jobs.Record(context.Background(), a.Took.Seconds(), withAttributes(k.kind, name))
		}
	}
}

// stopLabel returns the value of the attribute "cause" for an activation that has stopped.
func stopLabel(a *Activation) string {
	switch cause := a.stopCause(); {
	case a.failure.Load() != nil:
		return "crashed"
	case errors.Is(cause, ErrStopped): // it also matches ErrStopRequested
		return "stopped"
	case errors.Is(cause, ErrStopRequested):
		return "requested"
	case errors.Is(cause, ErrLeaving):
		return "leaving"
	case errors.Is(cause, ErrIdle):
		return "idle"
	case errors.Is(cause, ErrEvicted):
		return "evicted"
	case errors.Is(cause, ErrLeaseLost):
		return "lease_lost"
	case errors.Is(cause, ErrNotOwner):
		return "not_owner"
	}
	return "closed"
}

// requestTimer measures one request. The zero value records nothing, and does not read the clock.
type requestTimer struct {
	metrics    *kindMetrics
	subscriber bool
	since      time.Time // when the request arrived, or its handler started
}

// timeRequest starts the timer for a request that has just arrived.
func (k *kindMetrics) timeRequest(isSubscriber bool) requestTimer {
	if k == nil {
		return requestTimer{}
	}
	return requestTimer{metrics: k, subscriber: isSubscriber, since: time.Now()}
}

// admitted records the end of the wait, with the error of gate.Request.Admit.
func (t *requestTimer) admitted(ctx context.Context, err error) {
	k := t.metrics
	if k == nil {
		return
	}
	outcome, now := "ok", time.Now()
	if errors.Is(err, ErrBusy) {
		outcome = "busy"
	} else if err != nil {
		outcome = "gone"
	}
	k.queue.Record(ctx, now.Sub(t.since).Seconds(), k.outcomes[outcome])
	t.since = now
	if t.subscriber && err == nil {
		k.subscribers.Add(ctx, 1, k.plain)
	}
}

// finished records the end of the handler, with the error of Activation.serve.
func (t *requestTimer) finished(ctx context.Context, err error, panicked bool) {
	switch k := t.metrics; {
	case k == nil:
	case t.subscriber:
		k.subscribers.Add(ctx, -1, k.plain)
	case panicked:
		k.handlers.Record(ctx, time.Since(t.since).Seconds(), k.outcomes["panic"])
	case err != nil:
		k.handlers.Record(ctx, time.Since(t.since).Seconds(), k.outcomes["error"])
	default:
		k.handlers.Record(ctx, time.Since(t.since).Seconds(), k.outcomes["ok"])
	}
}
