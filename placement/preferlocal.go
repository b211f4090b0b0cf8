package placement

// PreferLocal chooses the member that the request names as nearest. Failing that, it chooses the
// first member in the [Rendezvous] ranking that has the request's label, and failing that, the
// first of all. Members that are full or do not host the kind are never chosen.
//
// After a failed candidate it chooses the next member in the ranking regardless of distance,
// because the request's locality is not stored.
type PreferLocal struct{}

// Name returns "prefer-local".
func (PreferLocal) Name() string { return "prefer-local" }

// Choose returns the nearest member.
func (PreferLocal) Choose(q *Query, candidates []*Member) Choice {
	if c, ok := q.nextCandidate(candidates); ok {
		return c
	}
	key := rendezvousKey(q.Identity)
	var best score
	var bestDistance uint8
	eligible := 0
	for _, m := range candidates {
		if q.Full(m) {
			continue
		}
		eligible++
		d, s := q.Near.distance(m), scoreOf(key, m)
		if best.member == nil || d < bestDistance || (d == bestDistance && s.less(best)) {
			best, bestDistance = s, d
		}
	}
	reason := ReasonRendezvous
	if bestDistance < 2 {
		reason = ReasonLocal
	}
	return q.newChoice(best.member, eligible, reason)
}
