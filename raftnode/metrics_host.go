package raftnode

import "github.com/prometheus/client_golang/prometheus"

// hostCollector reports the state of the server's log and snapshots.
type hostCollector struct{ node *Node }

var (
	descLogDropped = desc("log_lines_dropped_total",
		"Lines that were dropped because the log's reader was too slow or gone, by log: server or audit.", "log")
	descSnapshotFailures = desc("snapshot_failures_total",
		"Snapshots, taken or received, that failed for lack of disk space, file descriptors or memory.")
	descSnapshotSize = desc("snapshot_size_bytes", "Size of the server's latest snapshot, or 0 if it has none.")
)

// Describe implements [prometheus.Collector].
func (hostCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descLogDropped
	ch <- descSnapshotFailures
	ch <- descSnapshotSize
}

// Collect implements [prometheus.Collector].
func (c hostCollector) Collect(ch chan<- prometheus.Metric) {
	var server, audit, failures, size uint64
	if q := c.node.config.LogQueue; q != nil {
		server, audit = q.Dropped()
	}
	c.node.mu.Lock()
	if stores := c.node.mu.stores; stores != nil {
		failures, size = stores.Snapshots.Failures(), stores.Snapshots.Size()
	}
	c.node.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(descLogDropped, prometheus.CounterValue, float64(server), "server")
	ch <- prometheus.MustNewConstMetric(descLogDropped, prometheus.CounterValue, float64(audit), "audit")
	ch <- prometheus.MustNewConstMetric(descSnapshotFailures, prometheus.CounterValue, float64(failures))
	ch <- prometheus.MustNewConstMetric(descSnapshotSize, prometheus.GaugeValue, float64(size))
}
