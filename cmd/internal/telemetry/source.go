package telemetry

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// metricSource is a replaceable gatherer, because a reopened server has a new registry. The zero
// value gathers nothing.
type metricSource struct {
	from atomic.Pointer[prometheus.Gatherer]
}

func (s *metricSource) set(g prometheus.Gatherer) { s.from.Store(&g) }

// Gather implements prometheus.Gatherer.
func (s *metricSource) Gather() ([]*dto.MetricFamily, error) {
	g := s.from.Load()
	if g == nil {
		return nil, nil
	}
	return (*g).Gather()
}
