package displaced

import (
	"strings"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// wave is the members of one kind that have begun to leave since the last join.
//
// Only the active identities of a leaver are placed again, while the other members' counts include idle
// ones. So a nearly empty member would stay the emptiest for many leavers, and get all their requests.
// Instead it replaces only its own weight of them. The identities of the others are placed like new ones.
type wave struct {
	limited   bool                           // a leaver has found nearly empty members
	room      int64                          // if limited, the weight that those can still replace
	displaces map[placement.Incarnation]bool // by leaver
}

// displaces reports whether the identities of a kind that a member gives up count as displaced. The result
// for a member holds until the wave ends.
func (t *Tracker) displaces(v *snapshot.View, kind string, leaver *placement.Member) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.waves[kind]
	if w == nil {
		if t.waves == nil {
			t.waves = map[string]*wave{}
		}
		w = &wave{displaces: map[placement.Incarnation]bool{}}
		t.waves[strings.Clone(kind)] = w
	}
	if result, decided := w.displaces[leaver.Incarnation]; decided {
		return result
	}
	if !w.limited {
		w.room = nearlyEmptyWeight(v, kind, leaver)
		w.limited = w.room > 0 // otherwise no member can get too much
	}
	result := !w.limited || w.room > 0
	w.displaces[leaver.Incarnation] = result
	w.room -= int64(leaver.Weight)
	return result
}

// nearlyEmptyWeight returns the weight of the members that are less than half as full as the leaver.
func nearlyEmptyWeight(v *snapshot.View, kind string, leaver *placement.Member) (weight int64) {
	loads := v.MemberKindLoads(kind)
	fullness := func(m *placement.Member) float64 { return float64(loads[m.Incarnation]) / float64(m.Weight) }
	for _, m := range v.Eligible(nil, kind) {
		if fullness(m) < fullness(leaver)/2 {
			weight += int64(m.Weight)
		}
	}
	return weight
}

// endWaves ends the waves of the kinds that a new member hosts.
func (t *Tracker) endWaves(joined *placement.Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, kind := range joined.Kinds {
		delete(t.waves, kind)
	}
}
