package placement

import (
	"cmp"
	"slices"
)

// This file evens out each member's total over several kinds. Rounding is the only freedom that it
// uses: a share stays within one identity of its exact value, so no kind becomes uneven for the sake
// of the totals. Each move that it causes brings two totals closer together, so the moves end.

// memberTotal is a member's part of all kinds that are shared jointly.
type memberTotal struct {
	owned, share int64
	exact        int64 // in units of 1/fractionOne
	target       int64 // exact, rounded so that the targets add up
}

// excess returns how far the member is above its total share.
func (t *memberTotal) excess() int64 { return t.owned - t.share }

// ShareJointly is like [Spread.SetShares] for several kinds. It rounds the shares so that each
// member's total is close to the sum of its exact shares. [Spread.Uneven] and [Spread.Even] then
// apply the tolerance to the totals too.
func ShareJointly(spreads []*Spread) {
	var used []*Spread
	for _, s := range spreads {
		s.SetShares()
		for i := range s.Members {
			s.Members[i].total = nil
		}
		if slices.ContainsFunc(s.Members, func(m SpreadMember) bool { return m.Owned > 0 }) {
			used = append(used, s)
		}
	}
	if len(used) < 2 {
		return
	}
	setTargets(sumTotals(used))
	for _, withMove := range []bool{false, true} {
		for _, s := range used {
			s.roundTowardTargets(withMove)
		}
	}
}

// KeepShares gives spreads the rounding of earlier ones, if all exact shares are unchanged.
// [ShareJointly] must have been called on both. It rounds by what each member owns, so without this
// a series of moves could change its own goal halfway, and undo a move.
func KeepShares(spreads, earlier []*Spread) {
	sameShare := func(a, b SpreadMember) bool {
		return a.Incarnation == b.Incarnation && a.floor == b.floor && a.fraction == b.fraction
	}
	if !slices.EqualFunc(spreads, earlier, func(a, b *Spread) bool { return slices.EqualFunc(a.Members, b.Members, sameShare) }) {
		return
	}
	for k, s := range spreads {
		for i := range s.Members {
			m, share := &s.Members[i], earlier[k].Members[i].Share
			if m.total != nil {
				m.total.share += int64(share) - int64(m.Share)
			}
			m.Share = share
		}
	}
}

// sumTotals gives the members their totals, and returns those in order of first appearance.
func sumTotals(spreads []*Spread) (totals []*memberTotal) {
	byMember := map[Incarnation]*memberTotal{}
	for _, s := range spreads {
		for i := range s.Members {
			m := &s.Members[i]
			if m.total = byMember[m.Incarnation]; m.total == nil {
				m.total = &memberTotal{}
				byMember[m.Incarnation], totals = m.total, append(totals, m.total)
			}
			m.total.owned += int64(m.Owned)
			m.total.share += int64(m.Share)
			m.total.exact += int64(m.floor)*fractionOne + int64(m.fraction)
		}
	}
	return totals
}

// setTargets rounds the exact totals by their largest fractions. Ties go to the members that own
// most, so that they have to give up less.
func setTargets(totals []*memberTotal) {
	var remainder int64
	for _, t := range totals {
		t.target = t.exact / fractionOne
		remainder += t.share - t.target
	}
	slices.SortStableFunc(totals, func(a, b *memberTotal) int {
		return cmp.Or(cmp.Compare(b.exact%fractionOne, a.exact%fractionOne), cmp.Compare(b.owned, a.owned))
	})
	for _, t := range totals[:min(max(remainder, 0), int64(len(totals)))] {
		t.target++
	}
}

// roundTowardTargets rounds shares down for members whose total is above their target, and up for as
// many that are below. Unless withMove is set, it takes no share that a member already fills.
func (s *Spread) roundTowardTargets(withMove bool) {
	var down, up []*SpreadMember
	for i := range s.Members {
		switch m := &s.Members[i]; {
		case m.Share > m.floor && m.total.share > m.total.target && (withMove || m.Owned < m.Share):
			down = append(down, m)
		case m.Share == m.floor && m.fraction > 0 && m.total.share < m.total.target:
			up = append(up, m)
		}
	}
	surplus := func(m *SpreadMember) int64 { return m.total.share - m.total.target }
	slices.SortStableFunc(down, func(a, b *SpreadMember) int { return cmp.Compare(surplus(b), surplus(a)) })
	slices.SortStableFunc(up, func(a, b *SpreadMember) int { return cmp.Compare(surplus(a), surplus(b)) })
	for i := range min(len(down), len(up)) {
		down[i].Share--
		down[i].total.share--
		up[i].Share++
		up[i].total.share++
	}
}

// evensTotals reports whether a move between two members would bring their totals closer together,
// without emptying one of the kind in favor of another that has some.
func evensTotals(from, to *SpreadMember) bool {
	return from != nil && to != nil && from.total != nil && from.total.excess()-to.total.excess() > 1 && (from.Owned > 1 || to.Owned == 0)
}

func (s *Spread) totalTolerance(m *SpreadMember) int64 {
	tolerance := m.total.share * int64(s.Within) / 100
	if s.Finish {
		return tolerance
	}
	return max(1, tolerance)
}

func (s *Spread) totalHigh(m *SpreadMember) bool { return m.total.excess() > s.totalTolerance(m) }

// totalLow reports whether m's total is below the tolerance, or is zero while donor's is two or more.
func (s *Spread) totalLow(m, donor *SpreadMember) bool {
	return -m.total.excess() > s.totalTolerance(m) || (m.total.owned == 0 && donor.total.owned > 1)
}

// partners holds the members of one kind with which a move would help the totals most. Each may be
// nil.
type partners struct {
	donor, richDonor        *SpreadMember // above their share; the second owns two or more
	receiver, emptyReceiver *SpreadMember // below their share; the second owns none
}

func (s *Spread) bestPartners() (p partners) {
	// keep stores m if its total's excess, times sign, is the highest so far.
	keep := func(best **SpreadMember, m *SpreadMember, sign int64) {
		if *best == nil || (m.total != nil && sign*m.total.excess() > sign*(*best).total.excess()) {
			*best = m
		}
	}
	for i := range s.Members {
		switch m := &s.Members[i]; {
		case m.Owned > m.Share:
			if keep(&p.donor, m, 1); m.Owned > 1 {
				keep(&p.richDonor, m, 1)
			}
		case m.Owned < m.Share:
			if keep(&p.receiver, m, -1); m.Owned == 0 {
				keep(&p.emptyReceiver, m, -1)
			}
		}
	}
	return p
}

// totalUneven reports whether m's total is outside the tolerance, and a move of the kind would help.
func (s *Spread) totalUneven(m *SpreadMember, p *partners) bool {
	switch {
	case m.total == nil:
		return false
	case m.Owned > m.Share:
		return s.totalHigh(m) && (evensTotals(m, p.receiver) || evensTotals(m, p.emptyReceiver))
	case m.Owned < m.Share:
		return (evensTotals(p.donor, m) && s.totalLow(m, p.donor)) ||
			(evensTotals(p.richDonor, m) && s.totalLow(m, p.richDonor))
	}
	return false
}
