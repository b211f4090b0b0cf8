package lookupclient

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/metric"

	"github.com/berth/berth/internal/busiest"
)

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

// KeyRate has an identity's Kind and Key, and its estimated requests PerSecond.
type KeyRate = busiest.KeyRate

// BusiestKeys returns up to 20 identities with the most calls of [Member.Do] in the past 30 to 60
// seconds, busiest first. It samples one call in 64, so rates below 50 a second are rough.
func (m *Member) BusiestKeys() []KeyRate { return m.busy.Top() }
