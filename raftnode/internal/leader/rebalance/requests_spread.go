package rebalance

import (
	"cmp"
	"math"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	// A kind is idle unless some member serves idleRate requests a second.
	idleRate = 1
	// A key fills a member from this part of a share on. Any target would have to be emptied for it.
	fillingKey = 0.85
	// reliableCount is the number of requests that shows a key's rate to about 10%.
	reliableCount = 100
	// clearDeviation is the part of a share that the margins of steady rates do not exceed.
	clearDeviation = 0.1
)

// requestSpread is the distribution of a kind's requests over the members that report them.
type requestSpread struct {
	members []*requestMember
	within  float64 // the tolerance, as a part of a share
	idle    bool
	// level is the rate that a member should serve for each unit of its weight, unless a key fills it.
	level float64
	// fillingRate is the lowest rate of a key that alone fills a member. It is infinite if none does.
	fillingRate float64
	// meanKeyRate is the mean rate of all other identities.
	meanKeyRate float64
	// rate, weight and identities are the members' totals.
	rate, weight, identities float64
}

// requestMember is a member's part of a [requestSpread]. A plan changes it as its moves would.
type requestMember struct {
	*placement.Member
	trial    *trial
	measured rateEstimate
	rate     float64
	ceiling  float64   // the rate from which a plan gives it nothing more
	keys     []keyRate // those whose rate is known, busiest first
	// others is the number of its remaining identities, and otherRate is their mean rate.
	others    int
	otherRate float64
	room      int // for how many more identities it has capacity

	// over and under indicate that it is outside the tolerance, so that moves are made for its sake.
	over, under bool
	// exhausted indicates that the plan has found nothing more to take from it.
	exhausted bool
}

type keyRate struct {
	key     string
	rate    float64
	movable bool
}

func (m *requestMember) weight() float64 { return float64(m.Weight) }

func (m *requestMember) identities() float64 { return float64(len(m.keys) + m.others) }

// level returns the member's rate for each unit of its weight.
func (m *requestMember) level() float64 { return m.rate / m.weight() }

func newRequestMember(v *snapshot.View, kind string, member *placement.Member, h *requestHistory) *requestMember {
	m := &requestMember{Member: member, trial: &h.trial, measured: h.rate(), room: roomOn(v, kind, member)}
	m.rate = m.measured.mean
	m.others = int(v.MemberKindLoad(member.Incarnation, kind))

	// The keys cover a shorter time than the rate, so only their proportions count.
	remaining := max(1, float64(h.latest.BusiestOf))
	ratePerCount := m.rate / remaining
	for _, k := range h.latest.Busiest {
		count := float64(k.Count)
		if !standsOut(count, (remaining-count)/float64(max(1, m.others-1))) {
			break
		}
		remaining -= count
		e, owner := v.Lookup(placement.Identity{Kind: kind, Key: k.Key})
		if owner != nil && owner.Incarnation == m.Incarnation {
			m.keys = append(m.keys, keyRate{k.Key, count * ratePerCount, e.MayRebalance()})
			m.others--
		}
	}
	if m.others > 0 {
		m.otherRate = remaining * ratePerCount / float64(m.others)
	}
	return m
}

// standsOut reports whether a key's count shows its rate, given the mean count of the less busy keys.
// Among many equal keys, the busiest are so only by chance, and moving them would gain less than planned.
func standsOut(count, mean float64) bool {
	return count >= min(reliableCount, mean+3*math.Sqrt(mean)+3)
}

// roomOn returns for how many more identities of a kind a member has capacity.
func roomOn(v *snapshot.View, kind string, m *placement.Member) int {
	room := int64(math.MaxInt32)
	if m.Capacity != 0 {
		load := v.MemberLoad(m.Incarnation)
		room = min(room, int64(m.Capacity)-int64(load.Settled+load.Pending))
	}
	if capacity := v.KindSettings(kind).MemberCapacity; capacity != 0 {
		room = min(room, int64(capacity)-int64(v.MemberKindLoad(m.Incarnation, kind)))
	}
	return int(room)
}

func newRequestSpread(members []*requestMember, withinPercent uint32) *requestSpread {
	s := &requestSpread{members: members, within: float64(withinPercent) / 100, fillingRate: math.Inf(1)}
	s.idle = !slices.ContainsFunc(members, func(m *requestMember) bool { return m.rate >= idleRate })
	if !s.idle {
		s.setLevel()
		s.markUneven()
	}
	return s
}

// setLevel sets a member aside for each key that alone fills it, and divides the remaining requests
// among the other members. For example, if one key has 600 of 1,000 requests a second, two other
// members should serve 200 each.
func (s *requestSpread) setLevel() {
	var keys, weights []float64
	for _, m := range s.members {
		s.rate += m.rate
		s.weight += m.weight()
		s.identities += m.identities()
		weights = append(weights, m.weight())
		for _, k := range m.keys {
			keys = append(keys, k.rate)
		}
	}
	descending := func(a, b float64) int { return cmp.Compare(b, a) }
	slices.SortFunc(keys, descending)
	slices.SortFunc(weights, descending)
	rate, weight := s.rate, s.weight
	// Without a floor, a few busy keys would make an imbalance out of a trickle on the other members.
	floor := s.within * rate / weight
	s.level = rate / weight
	for i := range min(len(keys), len(weights)-1) {
		share := s.level * weights[i]
		if keys[i] < fillingKey*share {
			break
		}
		s.fillingRate = keys[i]
		rate -= max(keys[i], share)
		weight -= weights[i]
		s.level = max(floor, rate/weight)
	}
	s.meanKeyRate = s.level * weight / max(1, s.identities)
}

// filled reports whether the member's busiest key alone fills it.
func (s *requestSpread) filled(m *requestMember) bool {
	return len(m.keys) > 0 && m.keys[0].rate >= s.fillingRate
}

// share returns the rate that a member should serve.
func (s *requestSpread) share(m *requestMember) float64 {
	if s.filled(m) {
		return max(m.keys[0].rate, s.level*m.weight())
	}
	return s.level * m.weight()
}

// deviation returns how far a member is above its share, as a part of that share.
func (s *requestSpread) deviation(m *requestMember) float64 {
	return m.rate/s.share(m) - 1
}

// markUneven marks the members that are outside the tolerance even by the most cautious reading.
func (s *requestSpread) markUneven() {
	// A burst or a stall on one member also shifts the shares of all others.
	var trough, peak float64
	for _, m := range s.members {
		trough += m.measured.trough
		peak += m.measured.peak
	}
	for _, m := range s.members {
		// The bounds leave out bursts, so the mean must agree.
		over, under := s.deviation(m) > s.within, s.deviation(m) < -s.within
		if s.filled(m) {
			// A burst can seem to fill a member, so the key must do that at the low rate too.
			lasting := m.measured.low / m.rate
			share := max(lasting*m.keys[0].rate, s.level*m.weight())
			m.over = over && m.measured.low > share*(1+s.within)
			continue
		}
		m.over = over && m.measured.low > s.share(m)*peak/s.rate*(1+s.within)
		m.under = under && m.measured.high < s.share(m)*trough/s.rate*(1-s.within)
	}
}

// irregular reports whether a member's mean is clearly outside the tolerance, but its rate varies
// too much to act on that.
func (s *requestSpread) irregular() bool {
	if s.idle {
		return false
	}
	return slices.ContainsFunc(s.members, func(m *requestMember) bool {
		outside := math.Abs(s.deviation(m)) > s.within+clearDeviation
		marked := m.over || m.under
		noisy := (m.measured.high-m.measured.low)/2 > clearDeviation*max(m.rate, s.share(m))
		return outside && (!marked || noisy)
	})
}

// imbalance returns the root mean square of the members' deviations.
func (s *requestSpread) imbalance() float64 {
	if s.idle {
		return 0
	}
	var squares float64
	for _, m := range s.members {
		squares += s.deviation(m) * s.deviation(m)
	}
	return math.Sqrt(squares / float64(len(s.members)))
}
