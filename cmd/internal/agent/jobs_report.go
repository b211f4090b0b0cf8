package agent

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/internal/jobs"
)

// This file counts and logs the attempts of jobs and messages.

// jobNamesMax limits how many pairs of a kind and a name get their own series of the metric, because a
// service can generate any number of names. Further names count as otherJobName.
const jobNamesMax, otherJobName = 256, "(other)"

type jobMetrics struct {
	attempts *prometheus.CounterVec

	mu    sync.Mutex
	names map[[2]string]bool
}

func newJobMetrics(registry *prometheus.Registry) *jobMetrics {
	m := &jobMetrics{names: map[[2]string]bool{}}
	// The job's name is in the label "name", because Prometheus itself sets the label "job".
	m.attempts = counters("berth_agent_job_attempts_total",
		"Attempts of jobs and messages, by result: done, aborted, failed, waiting or stuck.", "kind", "name", "result")
	registry.MustRegister(m.attempts)
	return m
}

// labelFor returns the value of the metric's label "name" for a job or a message.
func (m *jobMetrics) labelFor(kind, name string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	pair := [2]string{kind, name}
	if !m.names[pair] && len(m.names) >= jobNamesMax {
		return otherJobName
	}
	m.names[pair] = true
	return name
}

// jobAttempt implements [jobs.Config.Observe]. It counts an attempt, and logs the attempt if it has failed.
func (r *reporter) jobAttempt(a jobs.Attempt) {
	kind := a.Identity.Kind
	label := r.jobs.labelFor(kind, a.Name)
	r.jobs.attempts.WithLabelValues(kind, label, string(a.Result)).Inc()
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
	args = append(args, "attempt", a.Number, "error", a.Err, "next", a.Next.UTC().Format(time.RFC3339), "suppressed", suppressed)
	r.log.Warn(message, args...)
}
