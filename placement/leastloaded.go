package placement

// LeastLoaded chooses the member with the lowest (load+1)/weight. Counting the new placement makes
// the heavier of two empty members win. Ratios are compared exactly, as 64-bit products. Ties are
// broken by the [Rendezvous] ranking, which spreads identities over equally loaded members. Loads
// are exact on every replica, so it compares all candidates instead of sampling two.
//
// After a failed candidate it chooses the next member in the Rendezvous ranking, regardless of
// load.
type LeastLoaded struct{}

// Name returns "least-loaded".
func (LeastLoaded) Name() string { return "least-loaded" }

// Choose returns the member with the lowest load relative to its weight.
func (LeastLoaded) Choose(q *Query, candidates []*Member) Choice {
	if c, ok := q.nextCandidate(candidates); ok {
		return c
	}
	key := rendezvousKey(q.Identity)
	var best *Member
	var bestLoad uint64
	eligible := 0
	for _, m := range candidates {
		if q.Full(m) {
			continue
		}
		eligible++
		load := uint64(q.Load(m)) + 1 // at most 2^32; a weight is at most 2^20
		if best != nil {
			a, b := load*uint64(best.Weight), bestLoad*uint64(m.Weight)
			if a > b || (a == b && !scoreOf(key, m).less(scoreOf(key, best))) {
				continue
			}
		}
		best, bestLoad = m, load
	}
	return q.newChoice(best, eligible, ReasonLeastLoaded)
}
