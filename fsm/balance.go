package fsm

import (
	"maps"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Balance is the distribution of several kinds in one view. It plans moves one kind at a time, and
// counts each as made. [Rebalance], [Predict] and the leader's rebalancer all use it, so they agree
// on the shares. It is not safe for concurrent use.
type Balance struct {
	view   *snapshot.View
	byKind map[string]*kindBalance
	// The totals of each group are evened out separately. One total over both would make an operator's
	// rebalance and the leader's undo each other.
	rebalanced, others []*placement.Spread
	begun              []snapshot.Move // moves in progress, sorted by the identity's string form
	// loads holds each member's load over all kinds. It includes incoming moves, and also outgoing
	// ones, which use capacity until they complete.
	loads map[placement.Incarnation]uint32
	stale bool // planned moves have used capacity that the shares count on
}

// kindBalance is the planning state of one kind.
type kindBalance struct {
	strategy string
	spread   placement.Spread
	indexOf  map[placement.Incarnation]int // index in spread.Members
	before   []uint32
}

// Tolerance is how uneven a kind may be. [placement.Spread] describes the fields.
type Tolerance struct {
	Within uint32
	Finish bool
}

// NewBalance returns the distribution of the kinds that the leader rebalances by identities. It
// reads no placements. weight returns the weight of an eligible and healthy member for a kind, at most
// [placement.WeightMax]. A member with weight zero takes no part.
func NewBalance(v *snapshot.View, weight func(kind string, m *placement.Member) uint32) *Balance {
	return newBalance(v, nil, weight)
}

// newBalance is like NewBalance, but includes more kinds.
func newBalance(v *snapshot.View, more []string, weight func(string, *placement.Member) uint32) *Balance {
	b := &Balance{view: v, byKind: map[string]*kindBalance{}, loads: map[placement.Incarnation]uint32{}}
	for _, m := range v.Roster.All() {
		load := v.MemberLoad(m.Incarnation)
		b.loads[m.Incarnation] = load.Settled + load.Pending
	}
	for kind := range v.RebalancedKinds() {
		if !v.KindSettings(kind).RebalancesRequests() {
			b.rebalanced = append(b.rebalanced, b.addKind(kind, weight))
		}
	}
	for _, kind := range more {
		if b.byKind[kind] == nil {
			b.others = append(b.others, b.addKind(kind, weight))
		}
	}
	b.countBegunMoves()
	for _, k := range b.byKind { // any order
		for _, m := range k.spread.Members {
			k.before = append(k.before, m.Owned)
		}
	}
	b.setShares()
	return b
}

// addKind records the current distribution of a kind over its members.
func (b *Balance) addKind(name string, weight func(string, *placement.Member) uint32) *placement.Spread {
	s := b.view.KindSettings(name)
	k := &kindBalance{strategy: s.Strategy, indexOf: map[placement.Incarnation]int{}}
	k.spread = placement.Spread{Strategy: placement.StrategyNamed(s.Strategy), KindCapacity: s.MemberCapacity}
	for _, m := range healthyMembers(b.view, name) {
		w := weight(name, m)
		if w == 0 {
			continue
		}
		if w != m.Weight {
			changed := *m
			changed.Weight, m = w, &changed
		}
		k.indexOf[m.Incarnation] = len(k.spread.Members)
		k.spread.Members = append(k.spread.Members, placement.SpreadMember{Member: m, Owned: b.view.MemberKindLoad(m.Incarnation, name)})
	}
	b.byKind[name] = k
	return &k.spread
}

// countBegunMoves records the moves in progress and counts each identity toward its target. Moves of
// other kinds also use capacity there. Moves of blocked identities are skipped, because they cannot
// complete.
func (b *Balance) countBegunMoves() {
	for m := range b.view.Moves() {
		if _, blocked := b.view.Block(snapshot.Subject{Identity: m.Identity}); blocked {
			continue
		}
		b.begun = append(b.begun, m)
		k, to := b.byKind[m.Identity.Kind], b.view.Roster.Find(m.To)
		e, _ := b.view.Lookup(m.Identity)
		if to == nil || to.Incarnation == e.Owner {
			continue
		}
		b.loads[to.Incarnation]++
		if m := k.member(to.Incarnation); m != nil {
			m.Owned++
		}
		if m := k.member(e.Owner); m != nil {
			m.Owned--
			m.Leaving++
		}
	}
}

// member returns the member with the given incarnation. It returns nil if that takes no part, or if
// k is nil.
func (k *kindBalance) member(inc placement.Incarnation) *placement.SpreadMember {
	if k == nil {
		return nil
	}
	i, ok := k.indexOf[inc]
	if !ok {
		return nil
	}
	return &k.spread.Members[i]
}

func (b *Balance) setShares() {
	for _, k := range b.byKind { // any order
		b.updateLoads(k)
	}
	placement.ShareJointly(b.rebalanced)
	placement.ShareJointly(b.others)
	b.stale = false
}

func (b *Balance) updateLoads(k *kindBalance) {
	for i := range k.spread.Members {
		m := &k.spread.Members[i]
		m.Load = b.loads[m.Incarnation]
	}
}

// KeepShares continues the series of moves that an earlier balance has planned. See
// [placement.KeepShares].
func (b *Balance) KeepShares(earlier *Balance) {
	placement.KeepShares(b.rebalanced, earlier.rebalanced)
}

// Measure returns the distribution of a kind, including the moves planned so far. Its members have
// the weights that the balance was given. It has none if the balance lacks the kind.
func (b *Balance) Measure(kind string, t Tolerance) KindSpread {
	k := b.byKind[kind]
	if k == nil {
		return KindSpread{Kind: kind}
	}
	k.spread.Within, k.spread.Finish = t.Within, t.Finish
	s := KindSpread{Kind: kind, Strategy: k.strategy, Uneven: k.spread.Uneven(), Members: make([]MemberSpread, len(k.before))}
	for i, m := range k.spread.Members {
		s.Members[i] = MemberSpread{Member: m.Member, Before: k.before[i], Share: m.Share, After: m.Owned}
	}
	return s
}

// Plan returns up to limit moves that bring a kind within the tolerance. movable lists the identities
// that may be moved, in order of preference. They must be of the kind, settled and not draining.
func (b *Balance) Plan(kind string, t Tolerance, movable []placement.OwnedIdentity, limit int) (moves []RebalancedMove) {
	k := b.byKind[kind]
	if k == nil || k.spread.Strategy == nil { // a newer version's strategy
		return nil
	}
	if b.stale {
		b.setShares()
	}
	b.updateLoads(k)
	k.spread.Within, k.spread.Finish = t.Within, t.Finish
	for _, m := range k.spread.Even(movable, limit) {
		moves = append(moves, RebalancedMove{m.Identity, m.Epoch, b.view.Incarnation(m.Owner), m.To, m.Reason})
		b.loads[m.To.Incarnation]++
		b.stale = b.stale || m.To.Capacity != 0
	}
	return moves
}

// planEach plans up to limit moves of the kinds. It repeats while that finds more, because the moves
// of one kind can change what another does for the totals. It modifies movable.
func (b *Balance) planEach(kinds []string, t Tolerance, movable map[string][]placement.OwnedIdentity, limit int) (all []RebalancedMove) {
	for planned := -1; len(all) > planned; {
		planned = len(all)
		for _, kind := range kinds {
			moves := b.Plan(kind, t, movable[kind], limit-len(all))
			if len(moves) == 0 {
				continue
			}
			moved := make(map[placement.Identity]bool, len(moves))
			for _, m := range moves {
				moved[m.Identity] = true
			}
			movable[kind] = slices.DeleteFunc(slices.Clone(movable[kind]), func(o placement.OwnedIdentity) bool {
				return moved[o.Identity]
			})
			all = append(all, moves...)
		}
	}
	return all
}

// collectMovable returns the identities of the kinds that may be moved, sorted: the settled ones on
// members above their share. It makes one pass over the view, unless there are no kinds.
func (b *Balance) collectMovable(kinds []string) map[string][]placement.OwnedIdentity {
	movable := map[string][]placement.OwnedIdentity{}
	if len(kinds) == 0 {
		return movable
	}
	for _, kind := range kinds {
		movable[kind] = nil
	}
	for p := range b.view.Placements() {
		kind, e := p.Identity.Kind, &p.Entry
		list, wanted := movable[kind]
		if !wanted || !e.MayRebalance() {
			continue
		}
		if m := b.byKind[kind].member(e.Owner); m != nil && m.Owned > m.Share {
			movable[kind] = append(list, placement.OwnedIdentity{Identity: p.Identity, Owner: e.Owner, Epoch: e.Epoch})
		}
	}
	for list := range maps.Values(movable) {
		slices.SortFunc(list, func(a, b placement.OwnedIdentity) int { return a.Identity.Compare(b.Identity) })
	}
	return movable
}
