package snapshot

import "github.com/berth/berth/placement"

// AtLevel returns the state as a lower feature level represents it, for a reader that supports only
// that level. It omits what later levels have added. Level 0 counts as 1. AtLevel returns v itself
// if v is not above the level, or is at a level that this version cannot convert.
func (v *View) AtLevel(level uint32) *View {
	if v.Cluster.FeatureLevel == 6 && level < 6 {
		v = v.atLevel5()
	}
	if v.Cluster.FeatureLevel == 5 && level < 5 {
		v = v.withoutAlarms()
	}
	if v.Cluster.FeatureLevel == 4 && level < 4 {
		v = v.atLevel3()
	}
	if v.Cluster.FeatureLevel == 3 && level < 3 {
		v = v.withoutLifecycle()
	}
	if v.Cluster.FeatureLevel == 2 && level < 2 {
		v = v.WithoutCallers()
	}
	return v
}

// atLevel5 converts a state from level 6 to level 5. The settings of level 6 get their defaults.
func (v *View) atLevel5() *View {
	e := NewEditor(v)
	e.v.Cluster.FeatureLevel = 5
	for name := range v.settings.all() {
		s := v.KindSettings(name)
		s.RebalanceBy = ""
		if s.Strategy == (placement.Balanced{}).Name() {
			s.Strategy = placement.StrategyDefault
		}
		_ = e.SetKind(name, s) // the kind exists, so it cannot exceed the limit
	}
	return e.Publish()
}

// withoutAlarms converts a state from level 5 to level 4.
func (v *View) withoutAlarms() *View {
	e := NewEditor(v)
	e.v.Cluster.FeatureLevel = 4
	e.v.alarms = alarmTable{}
	return e.Publish()
}

// atLevel3 converts a state from level 4 to level 3. It must drop everything that level 4 stores.
func (v *View) atLevel3() *View {
	e := NewEditor(v)
	e.clearCordons()
	e.v.Cluster.FeatureLevel = 3
	e.dropCrashMembers()
	return e.Publish()
}

// withoutLifecycle converts a state from level 3 to level 2.
func (v *View) withoutLifecycle() *View {
	e := NewEditor(v)
	e.clearHealth()
	e.v.Cluster.FeatureLevel = 2
	e.clearRebalancer()
	e.v.kept = keptTable{}
	e.dropMinMembers()
	return e.Publish()
}
