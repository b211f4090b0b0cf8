package agent

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/internal/jobs"
)

// This file reports the attempts of jobs and messages.

// jobNamesMax limits the metric's pairs of a kind and a name, because a service can make names up.
// Further names count as otherJobName.
const jobNamesMax, otherJobName = 256, "(other)"

type jobMetrics struct {
	attempts *prometheus.CounterVec

	mu    sync.Mutex
	names map[[2]string]bool
}

func newJobMetrics(registry *prometheus.Registry) *jobMetrics {
	m := &jobMetrics{names: map[[2]string]bool{}}
	// Prometheus itself sets the label job.
	m.attempts = counters("berth_agent_job_attempts_total",
		"Attempts of jobs and messages, by result: done, aborted, failed, waiting or stuck.", "kind", "name", "result")
	registry.MustRegister(m.attempts)
	return m
}

// labelFor returns the value of the label name.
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

// jobAttempt implements [jobs.Config.Observe].
func (r *reporter) jobAttempt(a jobs.Attempt) {
	kind := a.Identity.Kind
	label := r.jobs.labelFor(kind, a.Name)
	r.jobs.attempts.WithLabelValues(kind, label, string(a.Result)).Inc()
	if a.Err == nil {
		return
	}
	// Each name has its own limit, so that one job's failures do not hide another's.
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
