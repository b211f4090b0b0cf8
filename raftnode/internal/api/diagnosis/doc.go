// Package diagnosis finds what makes requests fail, or soon will, although the cluster has a leader
// and a majority.
//
// Each server has a [Monitor], which counts the results of its requests and remembers its last
// backup. For the cluster's status, the leader collects each server's report and passes them to
// [Monitor.Assess], which adds the warnings. A Monitor also exports the metrics behind the alerts
// for the same conditions. It has no goroutine, and none of its state is replicated.
//
// docs/monitoring.md#warnings defines a kind in use and a failed request. A server counts failed
// requests since its start, and members that ended since it joined the cluster.
package diagnosis
