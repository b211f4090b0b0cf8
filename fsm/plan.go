package fsm

import (
	"slices"
	"strings"

	"github.com/berth/berth/placement"
)

// plan holds what is needed to choose owners for one kind.
type plan struct {
	candidates []*placement.Member // eligible members, sorted by name; owned by the plan
	strategy   placement.Strategy
	settings   placement.KindSettings
	applied    int // length of the prefix of planCache.changed that candidates reflects

	healthy, unhealthy []*placement.Member // the candidates, split; see splitByHealth

	table *placement.RendezvousTable // see chooseHealthy; nil until it is needed
}

// planCache caches a plan per kind. It logs roster changes, and each plan applies them lazily on
// its next use. A change to one member therefore updates one candidate instead of rebuilding the
// list.
type planCache struct {
	byKind  map[string]*plan
	changed []placement.MemberID // members that changed since the cache was last cleared
}

const (
	// plansMax is the maximum number of cached plans. The cache is cleared when it is full.
	plansMax = 4096
	// changesMax is the maximum number of logged roster changes. One more clears the cache.
	changesMax = 64
)

func newPlanCache() planCache { return planCache{byKind: map[string]*plan{}} }

// rosterChanged records that the named member's current incarnation or its state changed.
func (p *planCache) rosterChanged(name placement.MemberID) {
	if len(p.changed) == changesMax {
		p.drop()
	}
	if len(p.byKind) > 0 {
		p.changed = append(p.changed, name)
	}
}

// settingsChanged invalidates the plan of a kind.
func (p *planCache) settingsChanged(kind string) { delete(p.byKind, kind) }

func (p *planCache) drop() {
	clear(p.byKind)
	p.changed = p.changed[:0]
}

// plan returns the up-to-date plan for kind, which may alias the log entry.
func (m *Machine) plan(kind string) *plan {
	v := m.edit.View()
	if p, ok := m.plans.byKind[kind]; ok {
		for _, name := range m.plans.changed[p.applied:] {
			p.updateMember(kind, name, v.Roster.Find(name))
		}
		if p.applied < len(m.plans.changed) && v.Cluster.FeatureLevel >= LifecycleLevel {
			p.splitByHealth(kind)
		}
		p.applied = len(m.plans.changed)
		return p
	}
	s := v.KindSettings(kind)
	p := &plan{strategy: placement.StrategyNamed(s.Strategy), settings: s}
	if !v.HasKind(kind) {
		return p // not cached: clients could fill the cache with unknown kinds
	}
	if len(m.plans.byKind) >= plansMax {
		m.plans.drop()
	}
	p.candidates, p.applied = v.Eligible(nil, kind), len(m.plans.changed)
	if v.Cluster.FeatureLevel >= LifecycleLevel {
		p.splitByHealth(kind)
	}
	m.plans.byKind[strings.Clone(kind)] = p
	return p
}

// has reports whether inc is a candidate.
func (p *plan) has(inc placement.Incarnation) bool {
	return slices.ContainsFunc(p.candidates, func(m *placement.Member) bool { return m.Incarnation == inc })
}

// updateMember applies a roster change to the candidates, so that they match View.Eligible. member
// is the current incarnation of name, or nil.
func (p *plan) updateMember(kind string, name placement.MemberID, member *placement.Member) {
	p.table = nil
	i, found := slices.BinarySearchFunc(p.candidates, name, func(m *placement.Member, name placement.MemberID) int {
		return strings.Compare(string(m.ID), string(name))
	})
	eligible := member != nil && member.TakesPlacements() && member.Hosts(kind)
	if eligible {
		_, missing := p.settings.Missing(member)
		eligible = !missing
	}
	switch {
	case eligible && found:
		p.candidates[i] = member
	case eligible:
		p.candidates = slices.Insert(p.candidates, i, member)
	case found:
		p.candidates = slices.Delete(p.candidates, i, i+1)
	}
}
