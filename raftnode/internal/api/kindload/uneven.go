package kindload

import (
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	// largeKind is the number of placements from which a kind is checked. checkedMax limits how many are.
	largeKind, checkedMax = 1000, 16
	// excessMin keeps chance from counting in a fleet whose shares are small.
	excessMin = 50
)

// Excess is a member that owns at least one and a half times its share of a kind.
type Excess struct {
	Kind         string
	Member       placement.MemberID
	Owned, Share uint32
}

// FindExcess returns the greatest excess in the largest kind that has one. It checks only large kinds
// for which visible returns true.
func FindExcess(v *snapshot.View, visible func(kind string) bool) (x Excess, ok bool) {
	totals := slices.DeleteFunc(Totals(v), func(t Total) bool {
		return t.Placements < largeKind || !visible(t.Kind) || mayBeUneven(v.KindSettings(t.Kind))
	})
	checked, _ := Split(totals, checkedMax)
	for _, t := range checked {
		if x, ok = greatestExcess(v, t.Kind); ok {
			break
		}
	}
	return x, ok
}

// mayBeUneven reports whether the user has chosen the owners by another rule than their counts, or has
// left them to the rebalancer, which has its own status.
func mayBeUneven(s placement.KindSettings) bool {
	return s.Rebalance || s.Strategy == placement.PreferLocal{}.Name() || s.Strategy == placement.ProtoActorGo1{}.Name()
}

func greatestExcess(v *snapshot.View, kind string) (x Excess, ok bool) {
	spread := placement.Spread{KindCapacity: v.KindSettings(kind).MemberCapacity}
	for _, m := range v.Eligible(nil, kind) {
		if m.Health(kind) == placement.Healthy { // no move would go to another
			owned, load := v.MemberKindLoad(m.Incarnation, kind), v.Owned(m.Incarnation)
			spread.Members = append(spread.Members, placement.SpreadMember{Member: m, Owned: owned, Load: load})
		}
	}
	spread.SetShares()
	for _, m := range spread.Members {
		excess := m.Owned - min(m.Owned, m.Share)
		if excess >= max(excessMin, m.Share/2) && excess > x.Owned-x.Share {
			x, ok = Excess{kind, m.ID, m.Owned, m.Share}, true
		}
	}
	return x, ok
}
