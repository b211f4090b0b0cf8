package placement

import (
	"slices"
	"strings"
)

// Health is how well a member activates one kind. The values are stored in the log and in
// snapshots, and must never be renumbered.
type Health uint8

// The states of health.
const (
	// Healthy is the normal state.
	Healthy Health = 0
	// Unhealthy means that the member is chosen only if no other member can take the identity.
	Unhealthy Health = 1
	// Probing means that an unhealthy member is chosen like any other for one placement, which makes
	// it Unhealthy again.
	Probing Health = 2
)

// Known reports whether h is a defined state.
func (h Health) Known() bool { return h <= Probing }

// KindHealth is a member's health for one kind.
type KindHealth struct {
	Kind   string
	Health Health
}

// Health returns the member's health for a kind.
func (m *Member) Health(kind string) Health {
	if i, ok := m.findHealth(kind); ok {
		return m.Unhealthy[i].Health
	}
	return Healthy
}

// WithHealth returns a copy of m that has the given health for a kind.
func (m *Member) WithHealth(kind string, h Health) *Member {
	next := *m
	next.Unhealthy = slices.Clone(m.Unhealthy)
	i, ok := m.findHealth(kind)
	if ok {
		next.Unhealthy = slices.Delete(next.Unhealthy, i, i+1)
	}
	if h != Healthy {
		next.Unhealthy = slices.Insert(next.Unhealthy, i, KindHealth{strings.Clone(kind), h})
	}
	return &next
}

func (m *Member) findHealth(kind string) (int, bool) {
	return slices.BinarySearchFunc(m.Unhealthy, kind, func(k KindHealth, kind string) int { return strings.Compare(k.Kind, kind) })
}

// skipsUnhealthy reports whether the query has an eligible member that is not [Unhealthy].
func (q *Query) skipsUnhealthy(settings *KindSettings, members []*Member) bool {
	return slices.ContainsFunc(members, func(m *Member) bool {
		return m.Health(q.Identity.Kind) != Unhealthy && q.Excluded(settings, m) == 0
	})
}
