package rebalance

import (
	"cmp"
	"math"
	"slices"
)

const (
	// A key is large if it has this part of a share. A member cannot make up for too many of those by
	// giving away its small keys.
	largeKey = 1.0 / 8
	// An identity is not worth a restart if it has less than this part of the mean rate.
	negligibleKey = 0.1
	// transfersMax bounds the time of one plan.
	transfersMax = 4096
)

// transfer is a step of a plan. It moves one key or, if key is empty, any count of a member's others.
type transfer struct {
	from, to *requestMember
	key      string
	count    int
	rate     float64 // of each
}

// plan returns the transfers that bring the marked members within half of the tolerance, as far as
// that is possible with limit moves. It always takes from the member that is furthest above its
// share. It moves no identity twice.
func (s *requestSpread) plan(limit int) (transfers []transfer) {
	if !slices.ContainsFunc(s.members, func(m *requestMember) bool { return m.over || m.under }) {
		return nil
	}
	for limit > 0 && len(transfers) < transfersMax {
		from := s.nextDonor()
		if from == nil {
			break
		}
		t, ok := s.separateLargeKeys(from)
		if !ok {
			t, ok = s.narrowGap(from)
		}
		if !ok {
			from.exhausted = true
			continue
		}
		t.count = min(t.count, limit)
		limit -= t.count
		s.apply(t)
		transfers = append(transfers, t)
	}
	return transfers
}

func (s *requestSpread) nextDonor() (donor *requestMember) {
	highest := 0.0
	for _, m := range s.members {
		if d := s.deviation(m); d > highest && !m.exhausted {
			donor, highest = m, d
		}
	}
	return donor
}

// calmest returns the least busy of the members that have room and are acceptable, or nil.
func (s *requestSpread) calmest(acceptable func(*requestMember) bool) (best *requestMember) {
	for _, m := range s.members {
		calmer := best == nil || m.level() < best.level()
		if calmer && m.room > 0 && m.rate < m.ceiling && acceptable(m) {
			best = m
		}
	}
	return best
}

// spareKeys returns the known keys of a member, except one that fills it.
func (s *requestSpread) spareKeys(m *requestMember) []keyRate {
	if s.filled(m) {
		return m.keys[1:]
	}
	return m.keys
}

func (s *requestSpread) isLarge(k keyRate, on *requestMember) bool {
	return k.rate >= largeKey*s.level*on.weight()
}

// largeRate returns the sum of the rates of a member's large keys.
func (s *requestSpread) largeRate(m *requestMember) (rate float64) {
	for _, k := range m.keys {
		if !s.isLarge(k, m) {
			break
		}
		rate += k.rate
	}
	return rate
}

// separateLargeKeys moves a large key away if those alone overload a member. The target may exceed
// its share, because it can pass on small keys. Otherwise two keys of 0.7 shares would stay together,
// since no member has that much to spare.
func (s *requestSpread) separateLargeKeys(from *requestMember) (transfer, bool) {
	tolerance := s.within * s.level * from.weight()
	if !from.over || s.largeRate(from) <= s.share(from)+tolerance {
		return transfer{}, false
	}
	for _, k := range slices.Backward(s.spareKeys(from)) {
		if !k.movable || !s.isLarge(k, from) {
			continue
		}
		staying := s.largeRate(from) - k.rate
		to := s.calmest(func(m *requestMember) bool {
			if m.ceiling < min(m.rate+k.rate, s.share(m)) {
				return false // it has yet to show that it can serve that much
			}
			large := s.largeRate(m)
			if k.rate < s.fillingRate {
				return large+k.rate <= s.level*m.weight()
			}
			// The key fits nowhere, so it needs a member where it is much less crowded.
			return !s.filled(m) && (large+k.rate)/m.weight() < (staying/2+k.rate)/from.weight()
		})
		if to != nil {
			return transfer{from, to, k.key, 1, k.rate}, true
		}
	}
	return transfer{}, false
}

// narrowGap moves requests to the calmest member, if one of the two needs that.
func (s *requestSpread) narrowGap(from *requestMember) (best transfer, ok bool) {
	mustGive := from.over && s.deviation(from) > s.within/2
	to := s.calmest(func(m *requestMember) bool {
		mustTake := m.under && s.deviation(m) < -s.within/2
		// If the calm members are at their ceilings, wait: any other would have to pass the keys on.
		return (mustGive || mustTake) && !s.filled(m) && s.deviation(m) < 0
	})
	if to == nil {
		return best, false
	}
	// The target must end up calmer than the donor was, even if both rates are at their bounds.
	fromLow := from.rate - (from.measured.mean - from.measured.low)
	toHigh := to.rate + (to.measured.high - to.measured.mean)
	most := fromLow/from.weight()*to.weight() - toHigh
	least := negligibleKey * s.meanKeyRate
	equalizing := (from.level() - to.level()) / (1/from.weight() + 1/to.weight())
	ideal := min(from.rate-s.share(from), equalizing, to.ceiling-to.rate)

	consider := func(key string, rate float64) {
		closer := !ok || math.Abs(rate-ideal) < math.Abs(best.rate-ideal)
		if closer && rate > least && rate < most {
			best, ok = transfer{from, to, key, 1, rate}, true
		}
	}
	for _, k := range s.spareKeys(from) {
		if k.movable {
			consider(k.key, k.rate)
		}
	}
	if from.others > 0 {
		consider("", from.otherRate)
	}
	if ok && best.key == "" {
		// Small steps spread the identities over the targets, and stop close to the tolerance.
		step := min(ideal, most, s.level*to.weight()) / 4
		best.count = max(1, int(min(step/best.rate, float64(from.others), float64(to.room))))
	}
	return best, ok
}

// apply changes two members as a transfer will.
func (s *requestSpread) apply(t transfer) {
	from, to := t.from, t.to
	from.rate -= float64(t.count) * t.rate
	to.rate += float64(t.count) * t.rate
	to.room -= t.count
	if t.key == "" {
		from.others -= t.count
	} else {
		from.keys = slices.DeleteFunc(from.keys, func(k keyRate) bool { return k.key == t.key })
		to.keys = append(to.keys, keyRate{key: t.key, rate: t.rate})
		slices.SortStableFunc(to.keys, func(a, b keyRate) int { return cmp.Compare(b.rate, a.rate) })
	}
	// The same plan corrects what a large key overshoots.
	from.under = from.under || s.deviation(from) < -s.within
	to.over = to.over || s.deviation(to) > s.within
	to.exhausted = false
}
