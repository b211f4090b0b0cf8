package fsm

import (
	"strings"

	"github.com/berth/berth/placement"
)

func (m *Machine) applySetKind(b []byte) (Result, error) {
	c, err := decodeSetKind(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	v := m.edit.View()
	if c.Settings.Strategy != "" && !strategySupported(v.Cluster.FeatureLevel, c.Settings.Strategy) {
		return Result{Verdict: placement.UnknownStrategy}, nil
	}
	if (c.Settings.Rebalance || c.Unset.Rebalance || c.Settings.MinMembers != 0) && v.Cluster.FeatureLevel < LifecycleLevel {
		return Result{Verdict: placement.LevelNotReached}, nil
	}
	if c.Settings.RebalanceBy != "" && v.Cluster.FeatureLevel < BalanceLevel {
		return Result{Verdict: placement.LevelNotReached}, nil
	}
	old := v.KindSettings(c.Kind)
	next := c.Unset.apply(c.Settings.Over(old))
	next.Normalize()
	existed := v.HasKind(c.Kind)
	if next == old && existed {
		return Result{Verdict: placement.Already}, nil
	}
	if err := m.edit.SetKind(c.Kind, next); err != nil {
		return Result{Verdict: placement.LimitReached}, nil
	}
	m.plans.settingsChanged(c.Kind)
	m.resetAwaiting(c.Kind, next.MinMembers != old.MinMembers)
	settings := &SettingsChange{Before: old, After: next, Created: !existed}
	m.recordChange(Change{Type: KindChanged, Identity: placement.Identity{Kind: strings.Clone(c.Kind)}, Settings: settings})
	return Result{Verdict: placement.Done}, nil
}

// apply returns s with the selected settings reset to zero.
func (u KindUnset) apply(s placement.KindSettings) placement.KindSettings {
	if u.Require {
		s.Require = [placement.RequireMax]placement.Label{}
	}
	if u.Rebalance {
		s.Rebalance = false
	}
	if u.MemberCapacity {
		s.MemberCapacity = 0
	}
	if u.ConfirmMs {
		s.ConfirmMs = 0
	}
	return s
}

// strategySupported reports whether the strategy exists at the given feature level. The result must
// not depend on which strategies this binary has, or replicas would diverge during an upgrade. A
// strategy that is added later must be rejected until the cluster reaches its level.
func strategySupported(level uint32, strategy string) bool {
	return level >= strategyLevel(strategy) && placement.StrategyNamed(strategy) != nil
}

// strategyLevel returns the feature level that has added a strategy.
func strategyLevel(strategy string) uint32 {
	if strategy == (placement.Balanced{}).Name() {
		return BalanceLevel
	}
	return firstLevel
}
