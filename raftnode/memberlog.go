package raftnode

import (
	"context"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// memberLogQueue is how many events may wait to be logged. Further events are counted but not
// logged, so that a slow log never delays the state machine.
const memberLogQueue = 4096

// memberLog logs and counts the joins, leaves, expiries and blocks of members.
type memberLog struct {
	logger  hclog.Logger
	events  *prometheus.CounterVec
	lost    *prometheus.CounterVec
	queue   chan raftgroup.MemberEvent
	dropped atomic.Uint64
}

func newMemberLog(logger hclog.Logger, registry prometheus.Registerer) *memberLog {
	l := &memberLog{
		logger: logger, queue: make(chan raftgroup.MemberEvent, memberLogQueue),
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "berth_member_events_total",
			Help: "Members that joined, left, expired or were blocked while this server ran. " +
				"Every server counts each event, so aggregate with max.",
		}, []string{"event"}),
		lost: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "berth_member_placements_lost_total",
			Help: "Placements that members owned when they left or expired while this server ran. " +
				"Every server counts each event, so aggregate with max.",
		}, []string{"event"}),
	}
	// A series that starts at 1 would not show its first increase.
	for _, t := range []raftgroup.MemberEventType{
		raftgroup.MemberJoined, raftgroup.MemberLeft, raftgroup.MemberExpired, raftgroup.MemberBlocked,
	} {
		l.events.WithLabelValues(string(t))
	}
	l.lost.WithLabelValues(string(raftgroup.MemberLeft))
	l.lost.WithLabelValues(string(raftgroup.MemberExpired))
	registry.MustRegister(l.events, l.lost)
	return l
}

// record counts an event and queues it for the log. It does not block.
func (l *memberLog) record(e raftgroup.MemberEvent) {
	l.events.WithLabelValues(string(e.Type)).Inc()
	if e.Type == raftgroup.MemberLeft || e.Type == raftgroup.MemberExpired {
		l.lost.WithLabelValues(string(e.Type)).Add(float64(e.Placements))
	}
	select {
	case l.queue <- e:
	default:
		l.dropped.Add(1)
	}
}

// run writes the queued events until ctx is canceled.
func (l *memberLog) run(ctx context.Context) {
	for {
		select {
		case e := <-l.queue:
			l.write(e)
		case <-ctx.Done():
			return
		}
	}
}

// flush writes the events that run has left. The caller has stopped run and the state machine.
func (l *memberLog) flush() {
	for len(l.queue) > 0 {
		l.write(<-l.queue)
	}
}

func (l *memberLog) write(e raftgroup.MemberEvent) {
	args := []any{"member", string(e.Name), "index", e.Index}
	if m := e.Member; m != nil {
		args = append(args, "incarnation", uint64(m.Incarnation), "address", m.Address)
	}
	switch e.Type {
	case raftgroup.MemberJoined:
		l.logger.Info("member joined", args...)
	case raftgroup.MemberLeft:
		l.logger.Info("member left", append(args, "placements_lost", e.Placements)...)
	case raftgroup.MemberExpired:
		l.logger.Warn("member expired", append(args, "placements_lost", e.Placements)...)
	case raftgroup.MemberBlocked:
		l.logger.Warn("member blocked", append(args, "placements_lost", e.Placements, "by", e.By, "reason", e.Reason)...)
	}
	if len(l.queue) == 0 {
		if n := l.dropped.Swap(0); n > 0 {
			l.logger.Warn("member events were not logged, because the log is too slow", "events", n)
		}
	}
}
