package lookupclient

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/raftnode/lease"
)

// newJoinedLoop returns the loop of a member that joined at time zero. The loop does not run.
func newJoinedLoop(t testing.TB, kind Kind, ttl time.Duration) *memberLoop {
	m := &Member{
		client: &Client{conn: &Conn{warnings: newWarnings(slog.New(slog.DiscardHandler))}}, events: make(chan func(), 100), ctx: t.Context(),
		config: MemberConfig{Name: "m", Kinds: map[string]Kind{"cart": kind}, Now: func() time.Duration { return 0 }},
	}
	l := &memberLoop{m: m, table: newActivationTable(m), stream: &leaderdial.Stream{}, ttl: ttl, keepalives: lease.NewAsking(0)}
	l.incarnation = newIncarnation(m.ctx, 1, m.config.Now, 0, ttl)
	l.incarnation.alarm, l.table.incarnation = newAlarm(), l.incarnation
	l.keepalives.Began(0)
	return l
}

// The poller wakes a member's loop at its next deadline, and not before.
func TestLoop_WakesWhenDue(t *testing.T) {
	const ttl = time.Minute
	order := func(l *memberLoop) {
		l.table.activate(&apiv1.Held{Kind: "cart", Key: "1", Epoch: 1})
		l.table.reports.flush(func(*apiv1.FromMember) {}, l.m.config.Now)
	}
	for name, c := range map[string]struct {
		kind    Kind
		prepare func(*memberLoop)
		want    time.Duration
	}{
		"idle":                  {Kind{}, func(*memberLoop) {}, ttl / 4},
		"keepalive outstanding": {Kind{}, func(l *memberLoop) { l.keepalives.Ask(0) }, ttl / 2},
		"report in flight":      {Kind{}, order, leaderdial.ResendInterval},
		"Activate called":       {Kind{Activate: func(context.Context, *Activation) error { return nil }}, order, 0},
		"idle timeout":          {Kind{IdleTimeout: time.Hour}, func(*memberLoop) {}, 0},
		"disconnected":          {Kind{}, func(l *memberLoop) { l.stream = nil }, 0},
	} {
		l := newJoinedLoop(t, c.kind, ttl)
		c.prepare(l)
		ticks, poller := l.scheduleTick(), leasePoller{leases: map[*incarnation]bool{l.incarnation: true}}
		now := time.Duration(0)
		for poller.poll(now); len(ticks) == 0 && now < ttl; poller.poll(now) {
			now += fenceTick
		}
		if now != c.want {
			t.Errorf("%s: woken after %v, want %v", name, now, c.want)
		}
		l.m.tasks.Wait()
	}
}

// BenchmarkActivate measures one activation on a member, from its order to its outcome, without a network.
func BenchmarkActivate(b *testing.B) {
	for name, kind := range map[string]Kind{"none": {}, "empty": {Activate: func(context.Context, *Activation) error { return nil }}} {
		b.Run(name, func(b *testing.B) {
			orders := make([]*apiv1.Held, 300)
			for i := range orders {
				orders[i] = &apiv1.Held{Kind: "cart", Key: fmt.Sprint(i), Epoch: 1}
			}
			b.ReportAllocs()
			for b.Loop() {
				l := newJoinedLoop(b, kind, time.Hour)
				for _, h := range orders {
					l.table.activate(h)
				}
				for len(l.table.reports.open) < len(orders) {
					(<-l.m.events)()
				}
				l.table.reports.flush(func(m *apiv1.FromMember) {
					for _, h := range m.GetConfirm().Held {
						l.table.handleAccepted(h.Nonce)
					}
				}, l.m.config.Now)
				l.incarnation.cancel(ErrClosed)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(orders)), "ns/activation")
		})
	}
}
