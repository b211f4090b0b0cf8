package placement

import "cmp"

// Balanced keeps the members even in each kind, by weight. A member is emptier than another if it
// has a lower (identities of the kind + 1)/weight.
//
// A displaced identity (see [Query]) goes to the emptiest member. In a rollout that is a new member,
// so the identity does not have to move again.
//
// Any other identity goes to the emptier of two members, which are drawn by weight (Azar, Broder,
// Karlin and Upfal 1994). New identities tend to be the busy ones, so an empty member must not get
// them all. The draws are independent and may give the same member, so no member can expect more
// than twice its share. The first two of one ranking would not do: of two members with the weights 1
// and 99, they always include the small one.
//
// After a failed candidate it chooses the next member in the [Rendezvous] ranking, regardless of load.
type Balanced struct{}

// Name returns "balanced".
func (Balanced) Name() string { return "balanced" }

// Choose returns the emptiest member for a displaced identity, and otherwise the emptier of two.
func (Balanced) Choose(q *Query, candidates []*Member) Choice {
	if c, ok := q.nextCandidate(candidates); ok {
		return c
	}
	if q.Displaced {
		return q.chooseEmptiest(candidates)
	}
	key := rendezvousKey(q.Identity)
	first, eligible := q.firstInRank(candidates, key)
	second, _ := q.firstInRank(candidates, secondKey(key))
	return q.newChoice(q.emptier(first, second), eligible, ReasonEmptierOfTwo)
}

// chooseEmptiest makes the first choice for a displaced identity.
func (q *Query) chooseEmptiest(candidates []*Member) Choice {
	key := rendezvousKey(q.Identity)
	var best score
	var bestFill fill
	eligible := 0
	for _, m := range candidates {
		if q.Full(m) {
			continue
		}
		eligible++
		f, order := q.fillOf(m), -1
		if best.member != nil {
			order = f.compare(bestFill)
		}
		if order > 0 {
			continue
		}
		// The ranking breaks ties, or one member would get the first identity of every kind.
		if s := scoreOf(key, m); order < 0 || s.less(best) {
			best, bestFill = s, f
		}
	}
	return q.newChoice(best.member, eligible, ReasonEmptiest)
}

// ChooseBalanced returns what [Balanced.Choose] returns for the table's candidates.
func (t *RendezvousTable) ChooseBalanced(q *Query) Choice {
	if q.Attempt == 0 && !q.Displaced && len(t.members) > 0 {
		key := rendezvousKey(q.Identity)
		first, second := t.best(key), t.best(secondKey(key))
		if !q.Full(first) && !q.Full(second) && t.anotherHasRoom(q, first) {
			return Choice{Owner: q.emptier(first, second).Incarnation, Reason: ReasonEmptierOfTwo}
		}
	}
	return Balanced{}.Choose(q, t.candidates)
}

// secondKey returns a key whose ranking is independent of that of key.
func secondKey(key uint64) uint64 { return mix(key, 1) }

// emptier returns the emptier member, or first if neither is.
func (q *Query) emptier(first, second *Member) *Member {
	if first != second && q.fillOf(second).compare(q.fillOf(first)) < 0 {
		return second
	}
	return first
}

// fill is how many identities of a kind a member owns, and its weight.
type fill struct{ owned, weight uint32 }

func (q *Query) fillOf(m *Member) fill { return fill{q.kindLoad(m), m.Weight} }

// kindLoad calls KindLoad, which a query without a KindCapacity need not have.
func (q *Query) kindLoad(m *Member) uint32 {
	if q.KindLoad == nil {
		return 0
	}
	return q.KindLoad(m)
}

// compare orders by (owned+1)/weight, as exact products. Counting the new placement makes the
// heavier of two empty members the emptier.
func (f fill) compare(g fill) int {
	return cmp.Compare((uint64(f.owned)+1)*uint64(g.weight), (uint64(g.owned)+1)*uint64(f.weight))
}
