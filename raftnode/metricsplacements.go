package raftnode

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/berth/berth/raftnode/internal/api/diagnosis"
	"github.com/berth/berth/raftnode/internal/api/kindload"
)

const (
	kindPlacementsName = "kind_placements"
	// kindSeriesMax is how many kinds get a series of their own. A cluster can have 65,000.
	kindSeriesMax = 100
	// otherKinds labels the sum of the remaining kinds. It is not a valid kind.
	otherKinds = "(other)"
)

var (
	descKindPlacements = desc(kindPlacementsName,
		"Settled and pending placements of each of the 100 largest kinds. "+
			"The kind (other) is the sum of the rest. "+
			"Absent for a certificate that is limited to kinds.", "kind")
	descOldestPending = desc("oldest_pending_seconds",
		"How long the oldest pending placement has waited for its current candidate member to confirm, "+
			"at most since the leader changed (leader only).")
)

// placementCollector computes the metrics that break the placements down, without scanning them.
type placementCollector struct{ node *Node }

// Describe implements [prometheus.Collector].
func (placementCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descKindPlacements
	ch <- descOldestPending
}

// Collect implements [prometheus.Collector].
func (c placementCollector) Collect(ch chan<- prometheus.Metric) {
	g := c.node.group()
	if g == nil {
		return
	}
	largest, rest := kindload.Split(kindload.Totals(g.View()), kindSeriesMax)
	for _, t := range largest {
		ch <- prometheus.MustNewConstMetric(descKindPlacements, prometheus.GaugeValue, float64(t.Placements), t.Kind)
	}
	if rest > 0 {
		ch <- prometheus.MustNewConstMetric(descKindPlacements, prometheus.GaugeValue, float64(rest), otherKinds)
	}
	var oldest time.Duration
	if d := c.node.driver(); d != nil {
		oldest = d.OldestPending()
	}
	ch <- prometheus.MustNewConstMetric(descOldestPending, prometheus.GaugeValue, oldest.Seconds())
}

// withoutKinds returns the metrics of g that a caller may see if it is limited to kinds.
func withoutKinds(g prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := g.Gather()
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool {
			return f.GetName() == "berth_"+kindPlacementsName || f.GetName() == diagnosis.KindMembersMetric
		}), err
	})
}
