package fsm

import (
	"fmt"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	// RebalanceWithinMax is the maximum Rebalancing.Within. It allows a member to own anything from
	// zero to twice its share.
	RebalanceWithinMax = 100
	// RebalanceMovesMax is the maximum Rebalancing.Most. The moves are held in memory.
	RebalanceMovesMax = 1 << 24
)

// Rebalancing holds the options of [Rebalance].
type Rebalancing struct {
	// Kind restricts the rebalancing to one kind. If it is empty, all kinds are rebalanced except
	// those that use prefer-local, whose identities are deliberately placed near their callers.
	Kind string
	// Within is how far a member may deviate from its share without causing a move, in percent, 0
	// to [RebalanceWithinMax]. See [placement.Spread].
	Within uint32
	// Most is the maximum number of moves, including those already in progress, 1 to
	// [RebalanceMovesMax].
	Most int
}

// Rebalanced is the plan that [Rebalance] returns.
type Rebalanced struct {
	// Kinds describes the kinds that were considered, sorted by name.
	Kinds []KindSpread
	// Begun lists the moves of these kinds that are already in progress, whichever client started
	// them, sorted by the identity's string form.
	Begun []snapshot.Move
	// Moves lists the new moves. They may run concurrently and in any order: each member has
	// capacity for all that it receives even before it releases anything.
	Moves []RebalancedMove
}

// KindSpread is the distribution of one kind's identities.
type KindSpread struct {
	Kind, Strategy string
	// Members lists the members that are eligible for the kind, sorted by name.
	Members []MemberSpread
	// Uneven is the number of members that are still outside the tolerance after the moves, because
	// the limit on moves was reached or the remaining identities cannot move.
	Uneven int
}

// MemberSpread is a member's current count, target share and resulting count for one kind. An
// identity that is being moved counts toward its target.
type MemberSpread struct {
	Member               *placement.Member
	Before, Share, After uint32
}

// RebalancedMove is a planned move of one identity, conditional on its epoch.
type RebalancedMove struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	// From is the current owner and To is the target. They must not be modified.
	From, To *placement.Member
	// Reason records why To was chosen.
	Reason placement.Reason
}

// Rebalance plans the moves that bring each member close to its share of each kind, by weight and
// capacity. Only healthy members that are eligible for a kind take part; drains and blocks empty
// others. Pending placements are not moved, nor are those that are already being evicted, which
// includes blocked identities.
//
// The caller executes the plan with one [Move] per identity, so nothing is taken from an owner that
// may still be active. Once all moves have completed, a second call plans none, unless capacities
// are set: one kind may then use the capacity that another has freed.
//
// It makes one pass over the view. It returns [ErrNoState], [ErrFeatureLevel] or a
// [*RebalanceError].
func Rebalance(v *snapshot.View, r Rebalancing) (*Rebalanced, error) { return rebalance(v, r, nil) }

// RebalanceScope replaces what [Rebalance] would read from the view.
type RebalanceScope struct {
	// Weight returns the weight of an eligible member, at most [placement.WeightMax]. A member with
	// weight zero takes no part.
	Weight func(*placement.Member) uint32
	// Movable lists the identities that may be moved, in order of preference. They must be of the
	// kind, settled and not draining.
	Movable []placement.OwnedIdentity
}

// RebalanceIn is like [Rebalance] for the kind r.Kind, but makes no pass over the placements. With
// no movable identities it only computes the shares. The members in the result have the weights of
// the scope.
func RebalanceIn(v *snapshot.View, r Rebalancing, scope RebalanceScope) (*Rebalanced, error) {
	if r.Kind == "" {
		return nil, &RebalanceError{"no kind is given"}
	}
	return rebalance(v, r, &scope)
}

func rebalance(v *snapshot.View, r Rebalancing, scope *RebalanceScope) (*Rebalanced, error) {
	switch {
	case v.Cluster.ID == "" || v.Index == 0:
		return nil, ErrNoState
	case v.Cluster.FeatureLevel > FeatureLevel:
		return nil, fmt.Errorf("%w: it needs feature level %d, this version has %d", ErrFeatureLevel, v.Cluster.FeatureLevel, FeatureLevel)
	case r.Within > RebalanceWithinMax:
		return nil, &RebalanceError{fmt.Sprintf("invalid tolerance of %d percent: must be at most %d", r.Within, RebalanceWithinMax)}
	case r.Most < 1 || r.Most > RebalanceMovesMax:
		return nil, &RebalanceError{fmt.Sprintf("invalid limit of %d moves: must be 1 to %d", r.Most, RebalanceMovesMax)}
	case r.Kind != "" && !v.HasKind(r.Kind):
		return nil, &RebalanceError{fmt.Sprintf("there is no kind %.80q", r.Kind)}
	}
	b := &rebalancePlanner{Rebalancing: r, view: v, scope: scope, byKind: map[string]*kindBalance{}, loads: map[placement.Incarnation]uint32{}}
	return b.run(), nil
}

// RebalanceError reports an invalid [Rebalancing].
type RebalanceError struct{ Rule string }

// Error returns the violated rule.
func (e *RebalanceError) Error() string { return "rebalance: " + e.Rule }

// rebalancePlanner holds the state of one call to Rebalance.
type rebalancePlanner struct {
	Rebalancing
	view   *snapshot.View
	scope  *RebalanceScope // nil for the whole view
	kinds  []*kindBalance  // sorted by name
	byKind map[string]*kindBalance
	// loads holds each member's load over all kinds. It includes incoming moves, and also outgoing
	// ones, which use capacity until they complete.
	loads map[placement.Incarnation]uint32
}

// kindBalance is the planning state of one kind.
type kindBalance struct {
	name     string
	settings placement.KindSettings
	spread   placement.Spread
	indexOf  map[placement.Incarnation]int // index in spread.Members
	before   []uint32
	movable  []placement.OwnedIdentity
}

func (b *rebalancePlanner) run() *Rebalanced {
	for _, m := range b.view.Roster.All() {
		load := b.view.MemberLoad(m.Incarnation)
		b.loads[m.Incarnation] = load.Settled + load.Pending
	}
	kinds := b.view.Kinds()
	if b.Kind != "" {
		kinds = slices.Values([]string{b.Kind})
	}
	for kind := range kinds {
		s := b.view.KindSettings(kind)
		if b.Kind != "" || s.Strategy != (placement.PreferLocal{}).Name() {
			b.kinds = append(b.kinds, b.newKindBalance(kind, s))
		}
	}
	for _, k := range b.kinds {
		b.byKind[k.name] = k
	}
	out := &Rebalanced{Begun: b.countInFlightMoves()}
	uneven := false
	for _, k := range b.kinds {
		k.spread.SetShares()
		uneven = uneven || k.spread.Uneven() > 0
	}
	if b.scope != nil {
		b.kinds[0].movable = b.scope.Movable
	} else if uneven {
		b.collectMovable()
	}
	for _, k := range b.kinds {
		out.Moves = append(out.Moves, b.planKind(k, b.Most-len(out.Begun)-len(out.Moves))...)
		out.Kinds = append(out.Kinds, k.summary())
	}
	return out
}

// newKindBalance returns the current distribution of a kind over its eligible members.
func (b *rebalancePlanner) newKindBalance(name string, s placement.KindSettings) *kindBalance {
	k := &kindBalance{name: name, settings: s, indexOf: map[placement.Incarnation]int{}}
	k.spread = placement.Spread{Strategy: placement.StrategyNamed(s.Strategy), KindCapacity: s.MemberCapacity, Within: b.Within}
	for _, m := range healthyMembers(b.view, name) {
		if m = b.weighed(m); m.Weight == 0 {
			continue
		}
		k.indexOf[m.Incarnation] = len(k.spread.Members)
		k.spread.Members = append(k.spread.Members, placement.SpreadMember{Member: m, Owned: b.view.MemberKindLoad(m.Incarnation, name), Load: b.loads[m.Incarnation]})
	}
	return k
}

// weighed returns m with the weight that the scope gives it.
func (b *rebalancePlanner) weighed(m *placement.Member) *placement.Member {
	if b.scope == nil {
		return m
	}
	weight := b.scope.Weight(m)
	if weight == m.Weight {
		return m
	}
	changed := *m
	changed.Weight = weight
	return &changed
}

// countInFlightMoves returns the moves in progress and counts each identity toward its target.
// Moves of kinds that are not being rebalanced also use capacity there. Moves of blocked identities
// are skipped, because they cannot complete.
func (b *rebalancePlanner) countInFlightMoves() (list []snapshot.Move) {
	for m := range b.view.Moves() {
		if _, blocked := b.view.Block(snapshot.Subject{Identity: m.Identity}); blocked {
			continue
		}
		k := b.byKind[m.Identity.Kind]
		if k != nil && len(list) < b.Most {
			list = append(list, m)
		}
		to := b.view.Roster.Find(m.To)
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
	for _, k := range b.kinds {
		for i := range k.spread.Members {
			m := &k.spread.Members[i]
			m.Load = b.loads[m.Incarnation]
			k.before = append(k.before, m.Owned)
		}
	}
	return list
}

// member returns the eligible member with the given incarnation. It returns nil if there is none,
// or if k is nil because the kind is not being rebalanced.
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

// collectMovable finds the identities that may be moved: those of unbalanced kinds on members above
// their share.
func (b *rebalancePlanner) collectMovable() {
	aboveShare := map[placement.Incarnation]bool{}
	uneven := map[string]*kindBalance{}
	for _, k := range b.kinds {
		if k.spread.Uneven() == 0 {
			continue
		}
		uneven[k.name] = k
		for i := range k.spread.Members {
			if m := &k.spread.Members[i]; m.Owned > m.Share {
				aboveShare[m.Incarnation] = true
			}
		}
	}
	for p := range b.view.Placements() {
		k := uneven[p.Identity.Kind]
		if k == nil || p.Entry.Phase != placement.Settled || p.Entry.Draining || !aboveShare[p.Entry.Owner] {
			continue
		}
		k.movable = append(k.movable, placement.OwnedIdentity{Identity: p.Identity, Owner: p.Entry.Owner, Epoch: p.Entry.Epoch})
	}
	for _, k := range b.kinds {
		slices.SortFunc(k.movable, func(a, b placement.OwnedIdentity) int { return a.Identity.Compare(b.Identity) })
	}
}

// planKind plans the moves of one kind, taking into account the moves planned for earlier kinds.
func (b *rebalancePlanner) planKind(k *kindBalance, maxMoves int) (moves []RebalancedMove) {
	for i := range k.spread.Members {
		m := &k.spread.Members[i]
		m.Load = b.loads[m.Incarnation]
	}
	if k.spread.Strategy == nil {
		return nil // a newer version's strategy
	}
	k.spread.SetShares()
	for _, m := range k.spread.Even(k.movable, max(0, maxMoves)) {
		moves = append(moves, RebalancedMove{m.Identity, m.Epoch, b.view.Incarnation(m.Owner), m.To, m.Reason})
		b.loads[m.To.Incarnation]++
	}
	return moves
}

func (k *kindBalance) summary() KindSpread {
	s := KindSpread{Kind: k.name, Strategy: k.settings.Strategy, Uneven: k.spread.Uneven()}
	for i := range k.spread.Members {
		m := &k.spread.Members[i]
		s.Members = append(s.Members, MemberSpread{Member: m.Member, Before: k.before[i], Share: m.Share, After: m.Owned})
	}
	return s
}
