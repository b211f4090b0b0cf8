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
	// the share. A deviation of one identity is allowed, because shares are integers, unless it
	// leaves a member empty while another has two or more. The same applies to a member's total over
	// several kinds; see [ShareJointly].
	Within uint32
	// Finish removes the allowance of one identity from the totals. Set it once a kind is being moved.
	Finish bool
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

	// The exact share is floor + fraction/fractionOne. Share is that, rounded either way.
	floor, fraction uint32
	total           *memberTotal // nil unless the kind is shared jointly with others
}

// fractionOne is the unit of the fractional part of a share.
const fractionOne = 1 << 20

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
// capped by capacity. Shares are rounded down. The remainder goes first to members that would
// otherwise have to give up their only identity, and then to those with the largest fractional
// parts. Ties go to a member that already owns that many, and then to the earlier one.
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
				m.floor, m.fraction = m.Share, 0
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
			m.floor, m.fraction = m.Share, uint32((remaining*uint64(m.Weight)%weights*fractionOne+weights-1)/weights)
			rounded = append(rounded, i)
		}
	}
	slices.SortStableFunc(rounded, func(i, j int) int { return cmp.Compare(s.Members[j].claim(), s.Members[i].claim()) })
	for _, i := range rounded {
		remaining -= uint64(s.Members[i].Share) // less than one per member remains
	}
	for _, i := range rounded[:min(remaining, uint64(len(rounded)))] {
		s.Members[i].Share++
	}
}

// claim orders the members for the remainder of the shares, highest first.
func (m *SpreadMember) claim() uint32 {
	switch {
	case m.fraction == 0:
		return 0
	case m.floor == 0 && m.Owned == 1:
		return 4*fractionOne + m.fraction
	case m.Owned > m.floor:
		return 2*m.fraction + 1
	}
	return 2 * m.fraction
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

// needsMove reports whether an identity should move from one member to another.
func (s *Spread) needsMove(from, to *SpreadMember) bool {
	if from.Owned <= from.Share || to.Owned >= to.Share {
		return false
	}
	return s.overloaded(from) || s.underloaded(to) ||
		(to.Owned == 0 && from.Owned > 1) ||
		(evensTotals(from, to) && (s.totalHigh(from) || s.totalLow(to, from)))
}

// Uneven returns the number of members that are outside the tolerance. One whose total is outside
// counts only if a move of this kind would help. [Spread.SetShares] must have been called.
func (s *Spread) Uneven() int {
	partners, n := s.bestPartners(), 0
	for i := range s.Members {
		m := &s.Members[i]
		needlesslyEmpty := m.Owned == 0 && m.Share > 0 && partners.richDonor != nil
		if s.overloaded(m) || s.underloaded(m) || needlesslyEmpty || s.totalUneven(m, &partners) {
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
// of the two is outside the tolerance, for the kind or in total. No member's deviation ever grows, so the algorithm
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
	canReceive := func(m *SpreadMember) bool { return p.needsMove(from, m) }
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
	if from.total != nil {
		from.total.owned--
		to.total.owned++
	}
	p.uneven = p.Uneven()
	p.moves = append(p.moves, SpreadMove{*o, to.Member, c.Reason})
	return true
}
