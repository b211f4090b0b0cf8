package lookupclient

import (
	"context"

	"go.opentelemetry.io/otel/metric"

	"github.com/berth/berth/internal/busiest"
)

// observeLease reports the time left on a member's lease, until the member stops.
func (c *clientMetrics) observeLease(m *Member) error {
	if c == nil {
		return nil
	}
	lease, err := c.meter.Float64ObservableGauge("berth.member.lease.remaining", metric.WithUnit("s"),
		metric.WithDescription("Time left on the member's lease. "+
			"A healthy member has about three quarters of its TTL or more. Attributes: member."))
	if err != nil {
		return err
	}
	member := withAttributes(attrMember.String(string(m.config.Name)))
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
