package lookupclient

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/berth/berth/internal/busiest"
	"github.com/berth/berth/internal/jobs"
)

// kindMetrics records the metrics of one kind on one member. A nil *kindMetrics records nothing.
type kindMetrics struct {
	activations, subscribers metric.Int64UpDownCounter
	starts, stops, attempts  metric.Int64Counter
	queue, handlers          metric.Float64Histogram

	member, kind attribute.KeyValue
	plain        metric.MeasurementOption            // the member and the kind
	outcomes     map[string]metric.MeasurementOption // those two and an outcome; read-only
}

// observeMember creates the metrics of m's kinds, and reports m's lease until m stops. The member's
// loop must not be running yet.
func (c *clientMetrics) observeMember(m *Member) error {
	if c == nil {
		return nil
	}
	b := &instruments{meter: c.meter}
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
		member: attrMember.String(string(m.config.Name)),
	}
	for name, hosted := range m.table.kinds {
		k := shared
		k.kind, k.outcomes = attrKind.String(name), map[string]metric.MeasurementOption{}
		k.plain = withAttributes(k.member, k.kind)
		for _, outcome := range []string{"ok", "error", "panic", "busy", "gone"} {
			k.outcomes[outcome] = withAttributes(k.member, k.kind, attrOutcome.String(outcome))
		}
		hosted.metrics = &k
	}
	lease, err := c.meter.Float64ObservableGauge("berth.member.lease.remaining", metric.WithUnit("s"),
		metric.WithDescription("Time left on the member's lease. "+
			"A healthy member has about three quarters of its TTL or more. Attributes: member."))
	if err := errors.Join(b.err, err); err != nil {
		return err
	}
	member := withAttributes(shared.member)
	callback, err := c.meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		if m.ctx.Err() == nil {
			o.ObserveFloat64(lease, max(0, m.State().LeaseLeft).Seconds(), member)
		}
		return nil
	}, lease)
	if err == nil {
		context.AfterFunc(m.ctx, func() { _ = callback.Unregister() })
	}
	return err
}

// failed records that Kind.Activate has failed.
func (k *kindMetrics) failed() {
	if k != nil {
		k.starts.Add(context.Background(), 1, k.outcomes["error"])
	}
}

// confirmed records that the cluster has confirmed a.
func (k *kindMetrics) confirmed(a *Activation) {
	if k != nil {
		k.starts.Add(context.Background(), 1, k.outcomes["ok"])
		k.activations.Add(context.Background(), 1, k.plain)
	}
}

// stopped records that a has stopped, if it was confirmed.
func (k *kindMetrics) stopped(a *Activation) {
	if k != nil && a.wasConfirmed() {
		k.activations.Add(context.Background(), -1, k.plain)
		k.stops.Add(context.Background(), 1, withAttributes(k.member, k.kind, attrCause.String(stopLabel(a))))
	}
}

// attempted records the end of an attempt of a job or a message.
func (k *kindMetrics) attempted(a jobs.Attempt) {
	if k != nil {
		name, result := attribute.String("name", a.Name), attribute.String("result", string(a.Result))
		k.attempts.Add(context.Background(), 1, withAttributes(k.kind, name, result))
	}
}

// stopLabel names the cause of a stop.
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

func (k *kindMetrics) timeRequest(mode requestMode) requestTimer {
	if k == nil {
		return requestTimer{}
	}
	return requestTimer{metrics: k, subscriber: mode == modeSubscriber, since: time.Now()}
}

// admitted records the end of the wait, with the error of Activation.admit.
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

// KeyRate has an identity's Kind and Key, and its estimated requests PerSecond.
type KeyRate = busiest.KeyRate

// BusiestKeys returns up to 20 identities with the most calls of [Member.Do] in the past 30 to 60
// seconds, busiest first. It samples one call in 64, so rates below 50 a second are rough.
func (m *Member) BusiestKeys() []KeyRate { return m.busy.Top() }
