package agent

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork"
)

// This file measures the attempts of jobs and messages, and their backlog.

// jobMetrics outlasts the runs of the service. It is the [prometheus.Collector] of the backlog.
type jobMetrics struct {
	attempts        *prometheus.CounterVec
	seconds         *prometheus.HistogramVec
	waiting, oldest *prometheus.Desc

	host           atomic.Pointer[keywork.Host] // of the latest run
	tracerProvider trace.TracerProvider         // may be nil
	names          keywork.Names                // those that have their own series
}

func newJobMetrics(registry *prometheus.Registry) *jobMetrics {
	m := &jobMetrics{}
	// The job's name is in the label "name", because Prometheus itself sets the label "job".
	m.attempts = counters("berth_agent_job_attempts_total",
		"Attempts of jobs and messages, by result: done, aborted, failed, waiting or stuck.", "kind", "name", "result")
	m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "berth_agent_job_duration_seconds",
		Help:    "Duration of the attempts of jobs, including the write of the result.",
		Buckets: keywork.DurationBuckets(),
	}, []string{"kind", "name"})
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	m.waiting = desc("berth_agent_job_waiting",
		"Due jobs that are not running, and due messages that have not arrived.", "kind", "name")
	m.oldest = desc("berth_agent_job_oldest_seconds",
		"Time since the oldest waiting or running job or message became due.", "kind", "name")
	registry.MustRegister(m.attempts, m.seconds, m)
	return m
}

// TraceJobs sends a span for each attempt of a job or a message to provider, which may be nil. Call it before Run.
func (a *Agent) TraceJobs(provider trace.TracerProvider) { a.report.jobs.tracerProvider = provider }

// Describe implements [prometheus.Collector].
func (m *jobMetrics) Describe(descs chan<- *prometheus.Desc) {
	descs <- m.waiting
	descs <- m.oldest
}

// Collect implements [prometheus.Collector].
func (m *jobMetrics) Collect(metrics chan<- prometheus.Metric) {
	for work, b := range m.backlogsByLabel() {
		metrics <- prometheus.MustNewConstMetric(m.waiting, prometheus.GaugeValue, float64(b.Waiting), work.Kind, work.Name)
		metrics <- prometheus.MustNewConstMetric(m.oldest, prometheus.GaugeValue, b.Oldest.Seconds(), work.Kind, work.Name)
	}
}

// backlogsByLabel returns the backlog for each value of the labels. A name whose entries have all finished has zero.
func (m *jobMetrics) backlogsByLabel() map[keywork.Work]keywork.Backlog {
	backlogs := map[keywork.Work]keywork.Backlog{}
	for _, work := range m.names.Seen() {
		backlogs[work] = keywork.Backlog{}
	}
	if host := m.host.Load(); host != nil {
		for work, backlog := range host.Backlogs() {
			work = m.names.Limit(work)
			backlogs[work] = backlogs[work].Add(backlog)
		}
	}
	return backlogs
}

// count implements [keywork.Config.Observe].
func (m *jobMetrics) count(a keywork.Attempt) {
	work := m.names.Limit(keywork.Work{Kind: a.Identity.Kind, Name: a.Name})
	m.attempts.WithLabelValues(work.Kind, work.Name, string(a.Result)).Inc()
	if a.Took > 0 {
		m.seconds.WithLabelValues(work.Kind, work.Name).Observe(a.Took.Seconds())
	}
}
