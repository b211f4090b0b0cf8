package placement

import (
	"cmp"
	"slices"
)

// Spread is the distribution of one kind's identities over the eligible members, and the tolerance
// to which it should be balanced.
type Spread struct {
	// Strategy chooses each identity's destination among the members that are below their share.
	Strategy Strategy
	// KindCapacity is the maximum number of identities of the kind that one member may own. Zero
	// means no limit.
	KindCapacity uint32
	// Members lists the eligible members, sorted by name. [Spread.Even] updates their counts.
	Members []SpreadMember
	// Within is how far a member may deviate from its share without causing a move, in percent of
	// the share. A deviation of one identity is always allowed, because shares are integers.
	Within uint32
}

// SpreadMember is a member with its current and target load.
type SpreadMember struct {
	*Member
	// Owned is the number of identities of the kind that the member owns. Load counts all kinds.
	Owned, Load uint32
	// Leaving is the number of identities of the kind that are being moved off the member. They are
	// not included in Owned, but use capacity until they are gone.
	Leaving uint32
	// Share is the member's target count for the kind, by weight and capacity. [Spread.SetShares]
	// sets it.
	Share uint32
}

// OwnedIdentity is an identity that may be moved.
type OwnedIdentity struct {
	Identity Identity
	Owner    Incarnation
	Epoch    Epoch
}

// SpreadMove is a planned move of one identity to another member.
type SpreadMove struct {
	OwnedIdentity
	To *Member
	// Reason records why To was chosen.
	Reason Reason
}

// SetShares divides the total number of identities among the members in proportion to weight,
// capped by capacity. Shares are rounded down. The remainder goes to the members with the largest
// fractional parts, and ties go to the earlier member.
func (s *Spread) SetShares() {
	var remaining, weights uint64
	uncapped := make([]bool, len(s.Members))
	for i := range s.Members {
		m := &s.Members[i]
		remaining += uint64(m.Owned)
		weights += uint64(m.Weight)
		uncapped[i] = true
	}
	// Cap each member whose proportional share exceeds its capacity, and divide the rest among the
	// others. That only increases their shares, so a capped member stays capped.
	for capped := weights > 0; capped; {
		capped = false
		nextRemaining, nextWeights := remaining, weights
		for i := range s.Members {
			m := &s.Members[i]
			if capacity := s.capacity(m); uncapped[i] && remaining*uint64(m.Weight)/weights >= capacity {
				m.Share, uncapped[i], capped = uint32(capacity), false, true
				nextRemaining -= capacity
				nextWeights -= uint64(m.Weight)
			}
		}
		remaining, weights = nextRemaining, nextWeights
	}
	var rounded []int // members whose shares were rounded down
	for i := range s.Members {
		if m := &s.Members[i]; uncapped[i] && weights > 0 {
			m.Share = uint32(remaining * uint64(m.Weight) / weights)
			rounded = append(rounded, i)
		}
	}
	fraction := func(i int) uint64 { return remaining * uint64(s.Members[i].Weight) % weights }
	slices.SortStableFunc(rounded, func(i, j int) int { return cmp.Compare(fraction(j), fraction(i)) })
	for _, i := range rounded {
		remaining -= uint64(s.Members[i].Share) // less than one per member remains
	}
	for _, i := range rounded[:min(remaining, uint64(len(rounded)))] {
		s.Members[i].Share++
	}
}

// capacity returns the number of identities of the kind that m can own, given its load from other
// kinds.
func (s *Spread) capacity(m *SpreadMember) uint64 {
	limit := uint64(1)<<32 - 1
	if s.KindCapacity != 0 {
		limit = uint64(s.KindCapacity) - min(uint64(s.KindCapacity), uint64(m.Leaving))
	}
	if m.Capacity != 0 {
		limit = min(limit, uint64(m.Capacity)-min(uint64(m.Capacity), uint64(m.Load-m.Owned)))
	}
	return limit
}

// tolerance returns how far m may deviate from its share.
func (s *Spread) tolerance(m *SpreadMember) uint64 {
	return max(1, uint64(m.Share)*uint64(s.Within)/100)
}

func (s *Spread) overloaded(m *SpreadMember) bool {
	return uint64(m.Owned) > uint64(m.Share)+s.tolerance(m)
}

func (s *Spread) underloaded(m *SpreadMember) bool {
	return uint64(m.Owned)+s.tolerance(m) < uint64(m.Share)
}

// Uneven returns the number of members that are outside the tolerance. [Spread.SetShares] must have
// been called.
func (s *Spread) Uneven() int {
	n := 0
	for i := range s.Members {
		if s.overloaded(&s.Members[i]) || s.underloaded(&s.Members[i]) {
			n++
		}
	}
	return n
}

// Even returns up to maxMoves moves that bring every member within the tolerance of its share. It
// returns none if all members already are. [Spread.SetShares] must have been called.
//
// identities lists the movable identities. Their order must be deterministic, because the result
// depends on it. Other identities stay in place but still count as load.
//
// Each move takes from a member above its share and gives to one below its share, and at least one
// of the two is outside the tolerance. No member's deviation ever grows, so the algorithm
// terminates. The first pass moves only identities to the member that the strategy prefers among
// all members, so a hashing strategy is followed as far as balance allows. Placing everything again
// instead would move more than necessary: nearly all identities, under least-loaded.
func (s *Spread) Even(identities []OwnedIdentity, maxMoves int) []SpreadMove {
	p := &spreadPlanner{Spread: s, indexOf: make(map[Incarnation]int, len(s.Members)), moved: make([]bool, len(identities))}
	for i := range s.Members {
		m := &s.Members[i]
		p.indexOf[m.Incarnation] = i
		p.all = append(p.all, m.Member)
	}
	p.uneven = s.Uneven()
	for _, preferredOnly := range []bool{true, false} {
		for i := range identities {
			if len(p.moves) >= maxMoves || p.uneven == 0 {
				return p.moves
			}
			if !p.moved[i] {
				p.moved[i] = p.tryMove(&identities[i], preferredOnly)
			}
		}
	}
	return p.moves
}

// spreadPlanner holds the state of one call to Even.
type spreadPlanner struct {
	*Spread
	indexOf   map[Incarnation]int // index in Members
	all       []*Member
	receivers []*Member // scratch buffer
	moved     []bool    // parallel to the identities
	moves     []SpreadMove
	uneven    int
}

// tryMove moves one identity if that improves the balance, and reports whether it did. If
// preferredOnly is set, the destination must be the strategy's choice among all members.
func (p *spreadPlanner) tryMove(o *OwnedIdentity, preferredOnly bool) bool {
	i, ok := p.indexOf[o.Owner]
	if !ok || p.Members[i].Owned <= p.Members[i].Share {
		return false
	}
	from := &p.Members[i]
	canReceive := func(m *SpreadMember) bool {
		return m.Owned < m.Share && (p.overloaded(from) || p.underloaded(m))
	}
	candidates := p.all
	if !preferredOnly {
		p.receivers = p.receivers[:0]
		for i := range p.Members {
			if canReceive(&p.Members[i]) {
				p.receivers = append(p.receivers, p.Members[i].Member)
			}
		}
		candidates = p.receivers
	}
	q := Query{
		Identity: o.Identity, Epoch: o.Epoch, KindCapacity: p.KindCapacity,
		Load: func(m *Member) uint32 { return p.Members[p.indexOf[m.Incarnation]].Load },
		KindLoad: func(m *Member) uint32 {
			at := &p.Members[p.indexOf[m.Incarnation]]
			return at.Owned + at.Leaving
		},
	}
	c := p.Strategy.Choose(&q, candidates)
	j, ok := p.indexOf[c.Owner]
	if !ok || !canReceive(&p.Members[j]) {
		return false
	}
	to := &p.Members[j]
	from.Owned--
	from.Load--
	to.Owned++
	to.Load++
	p.uneven = p.Uneven()
	p.moves = append(p.moves, SpreadMove{*o, to.Member, c.Reason})
	return true
}
