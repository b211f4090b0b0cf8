package raftnode

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	descAlarms        = desc("alarms", "Identities that have an alarm.")
	descAlarmsLimit   = desc("alarms_limit", "The limit on alarms while this server leads: the smallest --max-alarms among the servers.")
	descAlarmOverdue  = desc("alarm_overdue_seconds", "How long ago the oldest unfinished alarm became due (leader only).")
	descAlarmFailures = desc("alarm_failures_total",
		"Failed callbacks of alarms, and failed placements for them, since this server became the leader.")
)

// alarmCollector exports the metrics of alarms.
type alarmCollector struct{ node *Node }

// Describe implements [prometheus.Collector].
func (alarmCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descAlarms, descAlarmsLimit, descAlarmOverdue, descAlarmFailures} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (c alarmCollector) Collect(ch chan<- prometheus.Metric) {
	g := c.node.group()
	if g == nil {
		return
	}
	v := g.View()
	var overdue time.Duration
	var failures uint64
	if d := c.node.driver(); d != nil {
		failures = d.Alarms.Failures()
		for _, earliest := range v.AlarmKinds() {
			overdue = max(overdue, time.Since(time.UnixMilli(int64(earliest))))
		}
	}
	ch <- prometheus.MustNewConstMetric(descAlarms, prometheus.GaugeValue, float64(v.AlarmCount()))
	ch <- prometheus.MustNewConstMetric(descAlarmsLimit, prometheus.GaugeValue, float64(c.node.alarmsMax()))
	ch <- prometheus.MustNewConstMetric(descAlarmOverdue, prometheus.GaugeValue, overdue.Seconds())
	ch <- prometheus.MustNewConstMetric(descAlarmFailures, prometheus.CounterValue, float64(failures))
}
