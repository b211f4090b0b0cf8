package placement

// ProtoActorGo1 makes the same choice as protoactor-go (package cluster, Rendezvous), for clusters
// that migrate from it. A member's score is the 32-bit FNV-1a hash of the identity's key followed
// by the member's address, and the highest score wins. The kind and the weights are ignored. The
// smallest name wins a tie, and a score of zero wins only if there is a single member. The hash
// distributes unevenly over addresses that differ only in their last digits.
type ProtoActorGo1 struct{}

// Name returns "protoactor-go/1".
func (ProtoActorGo1) Name() string { return "protoactor-go/1" }

// Choose returns the member with the highest score. After a failed candidate it returns the next
// member in the ranking. The ranking wraps around, because an operator's move may have started at
// any member.
func (ProtoActorGo1) Choose(q *Query, candidates []*Member) Choice {
	key := fnv1a(fnvOffset, q.Identity.Key)
	var failed, first, next *Member
	var failedScore, firstScore, nextScore uint32
	if i := q.failedIndex(candidates); i >= 0 {
		failed = candidates[i]
		failedScore = fnv1a(key, failed.Address)
	}
	eligible := 0
	for _, m := range candidates { // sorted by name, so the first one wins a tie
		if m == failed || q.Full(m) {
			continue
		}
		eligible++
		s := fnv1a(key, m.Address)
		if first == nil || s > firstScore {
			first, firstScore = m, s
		}
		ranksAfterFailed := failed != nil && (s < failedScore || (s == failedScore && m.ID > failed.ID))
		if ranksAfterFailed && (next == nil || s > nextScore) {
			next, nextScore = m, s
		}
	}
	switch {
	case failed == nil && eligible > 1 && firstScore == 0, failed != nil && int(q.Attempt) > eligible:
		return Choice{}
	case next != nil:
		first = next
	}
	return q.newChoice(first, eligible, ReasonProtoActorGo)
}

const (
	fnvOffset = 2166136261
	fnvPrime  = 16777619
)

// fnv1a continues the FNV-1a hash h with the bytes of s.
func fnv1a(h uint32, s string) uint32 {
	for i := 0; i < len(s); i++ {
		h = (h ^ uint32(s[i])) * fnvPrime
	}
	return h
}
