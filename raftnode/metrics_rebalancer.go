package raftnode

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/raftnode/internal/leader/rebalance"
)

// rebalancerCollector reports the rebalancer's state. It reports nothing on a follower, or in a
// cluster that is below the rebalancer's feature level.
type rebalancerCollector struct{ node *Node }

var (
	descRebalancerPaused = desc("rebalancer_paused", "1 if the rebalancer is paused, otherwise 0 (leader only).")
	descRebalancerKinds  = desc("rebalancer_kinds",
		"Rebalanced kinds, by state: even, holding, moving, or resting after moves that did not help (leader only).", "state")
	descRebalancerMoving = desc("rebalancer_moves_in_progress", "Moves that the rebalancer is waiting for (leader only).")
	descRebalancerMoves  = desc("rebalancer_moves_total",
		"Moves of the rebalancer since this server became the leader, by event: "+
			"started, arrived or failed (leader only).", "event")
	descRebalancerIgnored = desc("rebalancer_ignored_loads_total",
		"Load figures that were out of range, since this server became the leader (leader only).")
)

// Describe implements [prometheus.Collector].
func (rebalancerCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descRebalancerPaused, descRebalancerKinds, descRebalancerMoving, descRebalancerMoves, descRebalancerIgnored,
	} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (c rebalancerCollector) Collect(ch chan<- prometheus.Metric) {
	d := c.node.driver()
	if d == nil {
		return
	}
	s := d.Rebalancer.LastStatus()
	if s == nil {
		return
	}
	paused := 0.0
	if s.Settings.Paused {
		paused = 1
	}
	ch <- prometheus.MustNewConstMetric(descRebalancerPaused, prometheus.GaugeValue, paused)
	var kinds [rebalance.Moving + 1]float64
	resting := 0.0 // apart from holding, which raises an alert if it lasts
	for _, k := range s.Kinds {
		if k.Resting {
			resting++
		} else {
			kinds[k.State]++
		}
	}
	ch <- prometheus.MustNewConstMetric(descRebalancerKinds, prometheus.GaugeValue, resting, "resting")
	for state, n := range kinds {
		ch <- prometheus.MustNewConstMetric(descRebalancerKinds, prometheus.GaugeValue, n, rebalance.State(state).String())
	}
	ch <- prometheus.MustNewConstMetric(descRebalancerMoving, prometheus.GaugeValue, float64(s.Moving))
	ch <- prometheus.MustNewConstMetric(descRebalancerMoves, prometheus.CounterValue, float64(s.Started), "started")
	ch <- prometheus.MustNewConstMetric(descRebalancerMoves, prometheus.CounterValue, float64(s.Arrived), "arrived")
	ch <- prometheus.MustNewConstMetric(descRebalancerMoves, prometheus.CounterValue, float64(s.Failed), "failed")
	ch <- prometheus.MustNewConstMetric(descRebalancerIgnored, prometheus.CounterValue, float64(s.IgnoredLoads))
}
