package placement

// RandomByIndex chooses a member pseudo-randomly, seeded by the log position of the placement. Each
// placement of an identity is an independent choice, and all replicas make the same one. It is
// [Rendezvous] with the epoch hashed in, so shares are proportional to the weights.
//
// After a failed candidate it chooses the next member in the Rendezvous ranking.
type RandomByIndex struct{}

// Name returns "random-by-index".
func (RandomByIndex) Name() string { return "random-by-index" }

// Choose returns a pseudo-randomly chosen member.
func (RandomByIndex) Choose(q *Query, candidates []*Member) Choice {
	return q.chooseByRank(candidates, q.randomKey(), ReasonRandom)
}

// randomKey returns the hash key of the identity at the query's log position.
func (q *Query) randomKey() uint64 { return mix(rendezvousKey(q.Identity), uint64(q.Epoch)) }
