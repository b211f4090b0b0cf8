package raftnode

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/raftnode/internal/peers/levels"
)

// loadFoundingLevel passes on the feature level of the version with which this server formed its
// cluster. It stores that level before Raft first starts, because the server may restart before the
// cluster has a leader.
func (n *Node) loadFoundingLevel() error {
	if id := n.identity(); !id.Stores && !id.Joining {
		if err := n.dir.SaveFoundingLevel(n.config.Seams.FeatureLevel); err != nil {
			return n.dirError(err)
		}
	}
	n.membership.SetFoundingLevel(n.dir.LoadFoundingLevel())
	return nil
}

// levelLogInterval is how often a server checks whether the cluster's feature level has changed.
const levelLogInterval = time.Second

// logFeatureLevel logs the cluster's feature level once all servers have registered, and again if it
// changes or the upgrade can be finalized. It returns at the highest level that this server supports.
func (n *Node) logFeatureLevel() {
	loggedLevel, loggedPending := uint32(0), false
	for loggedLevel < n.config.Seams.FeatureLevel {
		select {
		case <-time.After(levelLogInterval):
		case <-n.ctx.Done():
			return
		}
		g := n.group()
		v := g.View()
		level, census := v.Cluster.FeatureLevel, levels.Take(v, g.Servers())
		common := census.Common()
		pending := common > level && common == census.Newest()
		alreadyLogged := level == loggedLevel && pending == loggedPending
		if common == 0 || !bootstrap.IsRegistered(g, n.record()) || alreadyLogged {
			continue
		}
		loggedLevel, loggedPending = level, pending
		if !pending {
			n.config.Logger.Info("cluster feature level", "feature_level", level, "supported", n.config.Seams.FeatureLevel)
			continue
		}
		n.config.Logger.Info("the upgrade is not final; once you no longer need a downgrade, run: berth upgrade finalize",
			"feature_level", level, "supported", common, "would_enable", strings.Join(fsm.FeaturesBetween(level, common), ", "))
	}
}

// levelCollector reports the feature levels of the cluster and of this server.
type levelCollector struct{ node *Node }

var (
	descLevel          = desc("feature_level", "The cluster's feature level, as far as this server has applied the log.")
	descLevelSupported = desc("feature_level_supported", "The highest feature level that this server supports.")
	descFeature        = desc("feature_enabled",
		"1 if the cluster's feature level includes the feature, or 0 if finalizing the upgrade would enable it.", "feature")
)

// Describe implements [prometheus.Collector].
func (levelCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLevel, descLevelSupported, descFeature} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (c levelCollector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descLevelSupported, prometheus.GaugeValue, float64(c.node.config.Seams.FeatureLevel))
	g := c.node.group()
	if g == nil {
		return
	}
	level := g.View().Cluster.FeatureLevel
	if level == 0 { // no entry is applied yet
		return
	}
	ch <- prometheus.MustNewConstMetric(descLevel, prometheus.GaugeValue, float64(level))
	for _, f := range fsm.Features() {
		enabled := 0.0
		if f.Level <= level {
			enabled = 1
		}
		ch <- prometheus.MustNewConstMetric(descFeature, prometheus.GaugeValue, enabled, f.Name)
	}
}
