package placement

import "slices"

// RankedMax is the maximum number of candidates that [Explain] ranks.
const RankedMax = 16

// Exclusion is the reason why a member is not eligible for an identity. The zero value means that
// it is eligible.
type Exclusion uint8

// The exclusions, in the order in which they are checked.
const (
	// ExcludedByState means that the member is not live. See Member.State.
	ExcludedByState Exclusion = iota + 1
	// ExcludedByKind means that the member does not host the kind.
	ExcludedByKind
	// ExcludedByLabel means that the member lacks a label that the kind requires.
	ExcludedByLabel
	// ExcludedByCapacity means that the member is at its own capacity or at the kind's.
	ExcludedByCapacity
	// ExcludedByHealth means that the member is [Unhealthy] for the kind, and another is eligible.
	// Only [Explain] reports it.
	ExcludedByHealth Exclusion = 70
	// ExcludedByCordon means that the member is cordoned. It is checked before the capacity.
	ExcludedByCordon Exclusion = 40
)

// Candidate is a strategy's evaluation of one member.
type Candidate struct {
	Member *Member
	// Excluded is the reason why the member is not eligible. If it is set, the fields below are not
	// meaningful.
	Excluded Exclusion
	// Rank is 1 for the member that would be chosen, 2 for the one that would be chosen without it,
	// and so on. It is zero after the first [RankedMax] members.
	Rank int
	// Load is the number of placements that the member owns.
	Load uint32
	// Score is the value that the strategy compares. Lower is better, except for protoactor-go/1.
	// For least-loaded it is the resulting load per unit of weight, in units of 2^-20. For balanced
	// it is the same, but counts only the identity's kind. For the strategies based on [Rendezvous] it
	// is the waiting time, in units of 2^-52.
	Score uint64
	// Distance is 0 for the member that the request came from, 1 for nearby members and 2 for all
	// others. The prefer-local strategy compares it first.
	Distance uint8
}

// scorer is implemented by strategies that can report the value that they compare.
type scorer interface{ score(*Query, *Member) uint64 }

// Explain evaluates all members for a query whose Attempt is zero. It reports which member the
// strategy would choose, which would follow, and why the others are excluded. It calls the strategy
// repeatedly, each time without the members chosen so far, so the ranks cannot differ from the
// strategy's real decisions.
//
// The result lists the ranked candidates by rank, then the unranked ones, then the excluded ones.
// The last two groups keep the order of members, which must be sorted by name and incarnation.
func Explain(s Strategy, q *Query, settings *KindSettings, members []*Member) []Candidate {
	var unranked []*Member
	var list, excluded []Candidate
	skips := q.skipsUnhealthy(settings, members)
	for _, m := range members {
		c := Candidate{Member: m, Load: q.Load(m), Distance: q.Near.distance(m), Excluded: q.Excluded(settings, m)}
		if c.Excluded == 0 && skips && m.Health(q.Identity.Kind) == Unhealthy {
			c.Excluded = ExcludedByHealth
		}
		if x, ok := s.(scorer); ok && c.Excluded == 0 {
			c.Score = x.score(q, m)
		}
		if c.Excluded != 0 {
			excluded = append(excluded, c)
			continue
		}
		unranked, list = append(unranked, m), append(list, c)
	}
	for rank := 1; rank <= RankedMax && len(unranked) > 0; rank++ {
		chosen := s.Choose(q, unranked).Owner
		i := slices.IndexFunc(unranked, func(m *Member) bool { return m.Incarnation == chosen })
		if i < 0 {
			break
		}
		at := slices.IndexFunc(list, func(c Candidate) bool { return c.Member == unranked[i] })
		list[at].Rank = rank
		unranked = slices.Delete(unranked, i, i+1)
	}
	slices.SortStableFunc(list, func(a, b Candidate) int {
		switch {
		case a.Rank == b.Rank:
			return 0
		case a.Rank == 0:
			return 1
		case b.Rank == 0:
			return -1
		}
		return a.Rank - b.Rank
	})
	return append(list, excluded...)
}

// Excluded returns the reason why m is not eligible for the query's identity, or zero if it is.
func (q *Query) Excluded(settings *KindSettings, m *Member) Exclusion {
	switch _, missing := settings.Missing(m); {
	case m.State != MemberLive:
		return ExcludedByState
	case !m.Hosts(q.Identity.Kind):
		return ExcludedByKind
	case missing:
		return ExcludedByLabel
	case m.Cordoned:
		return ExcludedByCordon
	case q.Full(m):
		return ExcludedByCapacity
	}
	return 0
}

// wait returns the score's waiting time divided by the member's weight, in units of 2^-52.
func (s score) wait() uint64 { return negLog2(s.u) << 20 / uint64(s.member.Weight) }

func (Rendezvous) score(q *Query, m *Member) uint64 {
	return scoreOf(rendezvousKey(q.Identity), m).wait()
}

func (PreferLocal) score(q *Query, m *Member) uint64 { return Rendezvous{}.score(q, m) }

func (RandomByIndex) score(q *Query, m *Member) uint64 {
	return scoreOf(q.randomKey(), m).wait()
}

func (LeastLoaded) score(q *Query, m *Member) uint64 {
	return (uint64(q.Load(m)) + 1) << 20 / uint64(m.Weight)
}

func (Balanced) score(q *Query, m *Member) uint64 {
	return (uint64(q.kindLoad(m)) + 1) << 20 / uint64(m.Weight)
}

func (ProtoActorGo1) score(q *Query, m *Member) uint64 {
	return uint64(fnv1a(fnv1a(fnvOffset, q.Identity.Key), m.Address))
}
