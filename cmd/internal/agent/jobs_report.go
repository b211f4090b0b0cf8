package agent

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork"
)

// This file measures and logs the attempts of jobs and messages, and measures their backlog.

// jobNamesMax limits how many pairs of a kind and a name get their own series of the metric, because a
// service can generate any number of names. Further names count as otherJobName.
const jobNamesMax, otherJobName = 256, "(other)"

// jobMetrics outlasts the runs of the service. It is the [prometheus.Collector] of the backlog.
type jobMetrics struct {
	attempts        *prometheus.CounterVec
	seconds         *prometheus.HistogramVec
	waiting, oldest *prometheus.Desc

	host           atomic.Pointer[keywork.Host] // of the latest run
	tracerProvider trace.TracerProvider         // may be nil

	mu    sync.Mutex
	names map[keywork.Work]bool
}

func newJobMetrics(registry *prometheus.Registry) *jobMetrics {
	m := &jobMetrics{names: map[keywork.Work]bool{}}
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
	m.mu.Lock()
	for work := range m.names {
		backlogs[work] = keywork.Backlog{}
	}
	m.mu.Unlock()
	if host := m.host.Load(); host != nil {
		for work, backlog := range host.Backlogs() {
			work.Name = m.labelFor(work.Kind, work.Name)
			backlogs[work] = backlogs[work].Add(backlog)
		}
	}
	return backlogs
}

// labelFor returns the value of the metric's label "name" for a job or a message.
func (m *jobMetrics) labelFor(kind, name string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	pair := keywork.Work{Kind: kind, Name: name}
	if !m.names[pair] && len(m.names) >= jobNamesMax {
		return otherJobName
	}
	m.names[pair] = true
	return name
}

// jobAttempt implements [keywork.Config.Observe]. It counts an attempt, and logs the attempt if it has failed.
func (r *reporter) jobAttempt(a keywork.Attempt) {
	kind := a.Identity.Kind
	label := r.jobs.labelFor(kind, a.Name)
	r.jobs.attempts.WithLabelValues(kind, label, string(a.Result)).Inc()
	if a.Took > 0 {
		r.jobs.seconds.WithLabelValues(kind, label).Observe(a.Took.Seconds())
	}
	if a.Err == nil {
		return
	}
	// The log is throttled for each name separately, so that one job's failures do not hide those of another.
	message := a.Summary()
	suppressed, ok := r.warnings.AllowCount(message + " " + kind + " " + label)
	if !ok {
		return
	}
	args := []any{"identity", a.Identity.String(), "job", a.Name}
	if a.To != "" {
		args = append(args, "to", a.To)
	}
	args = append(args, "attempt", a.Number, "error", a.Err)
	if !a.Next.IsZero() {
		args = append(args, "next", a.Next.UTC().Format(time.RFC3339))
	}
	r.log.Warn(message, append(args, "suppressed", suppressed)...)
}
