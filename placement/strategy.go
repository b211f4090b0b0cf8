package placement

import "slices"

// Query is the input to a [Strategy].
type Query struct {
	// Identity is the identity to place.
	Identity Identity
	// Attempt is the number of candidates that have failed: 0 selects the best member, 1 the next.
	Attempt uint8
	// Failed is the candidate that failed last. It is ignored if Attempt is zero.
	Failed Incarnation
	// Epoch is the epoch that the placement will have. It seeds random choices.
	Epoch Epoch
	// Near describes where the request came from.
	Near Near
	// Load returns the number of placements that a member owns.
	Load func(*Member) uint32
	// KindCapacity is the maximum number of placements of the identity's kind that one member may
	// own. Zero means no limit.
	KindCapacity uint32
	// KindLoad returns the number of placements of the identity's kind that a member owns. It is
	// called only if KindCapacity is set, and by [Balanced], for which nil means none.
	KindLoad func(*Member) uint32
	// Displaced indicates that the identity's previous owner has recently left, drained or died.
	Displaced bool
}

// Near is a locality hint: it describes which members are close to the requester. The zero value
// expresses no preference.
type Near struct {
	// Member is the nearest member, if any.
	Member MemberID
	// Label is a label that all nearby members have. An empty name means none.
	Label Label
}

// Validate returns a [*MemberError] if the member name or the label is invalid.
func (n *Near) Validate() error {
	if n.Member != "" {
		if err := n.Member.Validate(); err != nil {
			return err
		}
	}
	if n.Label == (Label{}) {
		return nil
	}
	if rule := labelsRule([]Label{n.Label}); rule != "" {
		return &MemberError{string(n.Member), "near label", rule}
	}
	return nil
}

// distance returns 0 for the nearest member, 1 for members with the label, and 2 for all others.
func (n *Near) distance(m *Member) uint8 {
	switch {
	case n.Member != "" && m.ID == n.Member:
		return 0
	case n.Label.Name != "" && slices.Contains(m.Labels, n.Label):
		return 1
	}
	return 2
}

// A Strategy chooses the owner of an identity among the members that may host its kind, which are
// passed sorted by name. It must be a pure function that gives the same result on every replica and
// platform. It returns a zero [Choice] if no candidate is left. It must not retain or modify the
// candidates.
//
// Strategy names are stored in the log and in snapshots. A strategy whose decisions change must get
// a new name.
type Strategy interface {
	// Name returns the name that selects the strategy in [KindSettings], with a version suffix if
	// needed.
	Name() string
	// Choose chooses the owner.
	Choose(q *Query, candidates []*Member) Choice
}

// StrategyDefault is the name of the default strategy in a cluster that has none of its own. A cluster that has
// started at feature level 9 or higher has [Balanced].
const StrategyDefault = "rendezvous"

// strategies lists the built-in strategies, sorted by name.
var strategies = [...]Strategy{Balanced{}, LeastLoaded{}, PreferLocal{}, ProtoActorGo1{}, RandomByIndex{}, Rendezvous{}}

// StrategyNamed returns the built-in strategy with the given name, or nil.
func StrategyNamed(name string) Strategy {
	for _, s := range strategies {
		if s.Name() == name {
			return s
		}
	}
	return nil
}

// StrategyNames returns the sorted names of the built-in strategies.
func StrategyNames() []string {
	var names []string
	for _, s := range strategies {
		names = append(names, s.Name())
	}
	return names
}

// Full reports whether m has reached its own capacity or the kind's per-member capacity.
func (q *Query) Full(m *Member) bool {
	return (m.Capacity != 0 && q.Load(m) >= m.Capacity) ||
		(q.KindCapacity != 0 && q.KindLoad(m) >= q.KindCapacity)
}

// newChoice returns the Choice of m, which is nil if no member was found. eligible is the number of
// members that were considered.
func (q *Query) newChoice(m *Member, eligible int, reason Reason) Choice {
	switch {
	case m == nil:
		return Choice{}
	case q.Attempt > 0:
		reason = ReasonNextCandidate
	case eligible == 1:
		reason = ReasonOnly
	}
	return Choice{Owner: m.Incarnation, Reason: reason}
}

// failedIndex returns the index of the candidate that failed last. It returns -1 on the first
// attempt, or if that member is no longer a candidate.
func (q *Query) failedIndex(candidates []*Member) int {
	if q.Attempt == 0 {
		return -1
	}
	return slices.IndexFunc(candidates, func(m *Member) bool { return m.Incarnation == q.Failed })
}

// nextCandidate chooses the candidate that follows a failed attempt. It walks the Rendezvous
// ranking circularly from the failed candidate, so no member is tried twice, whichever was tried
// first. A strategy's own ranking would not do, because loads, the requester and the epoch differ
// between attempts.
//
// ok is false on the first attempt, and if the failed member is no longer a candidate. The strategy
// then makes a fresh choice.
func (q *Query) nextCandidate(candidates []*Member) (c Choice, ok bool) {
	i := q.failedIndex(candidates)
	if i < 0 {
		return Choice{}, false
	}
	key := rendezvousKey(q.Identity)
	failed := scoreOf(key, candidates[i])
	var first, next score
	others := 0
	for _, m := range candidates {
		if m == failed.member || q.Full(m) {
			continue
		}
		others++
		s := scoreOf(key, m)
		if first.member == nil || s.less(first) {
			first = s
		}
		if failed.less(s) && (next.member == nil || s.less(next)) {
			next = s
		}
	}
	if int(q.Attempt) > others {
		return Choice{}, true // every candidate has been tried
	}
	if next.member == nil {
		next = first
	}
	return q.newChoice(next.member, others, ReasonNextCandidate), true
}
