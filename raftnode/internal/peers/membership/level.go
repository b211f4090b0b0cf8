package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/levels"
	"github.com/berth/berth/snapshot"
)

// The cluster's feature level never exceeds that of one of its servers. Admitting a server and
// raising the level therefore hold the same lock, and each checks the other's result.

// SetFoundingLevel sets the feature level of the version with which this server formed the cluster, or
// zero if it joined or the level is unknown. If it is the leader when the last bootstrap server registers,
// it starts the cluster at the highest level that all of them support, but at most at this one: the
// operator may want to return to that version.
func (m *Manager) SetFoundingLevel(level uint32) { m.foundedAt.Store(level) }

// RaiseLevel raises the cluster's feature level, and returns the level that it had. It does nothing
// if the cluster has the level, and returns false if a server is not known to support it. cause is
// for the log.
func (m *Manager) RaiseLevel(ctx context.Context, g *raftgroup.Group, level uint32, cause string) (previous uint32, ok bool, err error) {
	unlock, err := m.lock(ctx)
	if err != nil {
		return 0, false, err
	}
	defer unlock()
	v := g.View()
	previous = v.Cluster.FeatureLevel
	if previous >= level || levels.Take(v, g.Servers()).Common() < level {
		return previous, previous >= level, nil
	}
	results, err := propose(ctx, g, &fsm.SetFeatureLevel{Level: level})
	if err != nil {
		return previous, false, err
	}
	if results[0].Verdict == placement.Done {
		m.config.Logger.Info("raised the feature level; versions that lack it can no longer run in this cluster",
			"from", previous, "to", level, "cause", cause)
	}
	return previous, results[0].Verdict.OK(), nil
}

// checkLevel returns an error that wraps [fsm.ErrFeatureLevel] if s is too old for the cluster.
func (m *Manager) checkLevel(v *snapshot.View, s snapshot.Server) error {
	err := fsm.CheckLevel(v, s.FeatureLevel)
	if err == nil {
		return nil
	}
	if m.warnings.Allow(s.Name) {
		m.config.Logger.Warn("rejected a server that is too old for the cluster", "server", s.Name, "version", s.Version,
			"supported", s.FeatureLevel, "feature_level", v.Cluster.FeatureLevel)
	}
	return fmt.Errorf("server %s is too old for the cluster: %w", s.Name, err)
}

// foundingLevel returns the level at which a new cluster starts, if s is the last of its bootstrap servers to
// register. Otherwise it returns zero. Only a bootstrap server is a voter before it has registered.
func (m *Manager) foundingLevel(v *snapshot.View, configuration []raftgroup.Server, s snapshot.Server) uint32 {
	_, registered := v.Server(s.Name)
	if registered || !slices.Contains(configuration, raftgroup.Server{Name: s.Name, Voter: true}) {
		return 0
	}
	census := levels.Take(v, configuration)
	census[s.Name] = s.FeatureLevel
	return min(census.Common(), m.foundedAt.Load())
}

// currentView returns a view that includes every entry that this leader has proposed. A change that
// timed out has released the lock, but may still be in flight.
func currentView(ctx context.Context, g *raftgroup.Group) (*snapshot.View, error) {
	p, err := g.CheckLeadership(ctx, 0)
	if err != nil {
		return nil, err
	}
	return g.AwaitIndex(ctx, p.Index)
}
