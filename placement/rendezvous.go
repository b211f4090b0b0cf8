package placement

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// Rendezvous is weighted highest-random-weight hashing (Thaler and Ravishankar 1998) in integer
// arithmetic.
//
// Each pair of identity and member gets a uniform 64-bit pseudo-random number u, and from it the
// waiting time -log2(u)/weight. The member with the shortest wait wins. The waits are exponentially
// distributed with rates proportional to the weights (the "exponential race"), so each member's
// share is proportional to its weight. A member's wait depends only on the identity and on that
// member, so a member that joins, leaves or changes its weight affects only its own keys.
//
// A hash ring would need very many virtual nodes for even shares and exact weights. With jump
// hashing, only the last bucket can be removed.
type Rendezvous struct{}

// Name returns "rendezvous".
func (Rendezvous) Name() string { return StrategyDefault }

// Choose returns the member with the shortest wait. After a failed candidate it returns the next
// member in the ranking.
func (Rendezvous) Choose(q *Query, candidates []*Member) Choice {
	return q.chooseByRank(candidates, rendezvousKey(q.Identity), ReasonRendezvous)
}

// chooseByRank chooses the member with the shortest wait for key or, after a failed candidate, the
// next candidate.
func (q *Query) chooseByRank(candidates []*Member, key uint64, reason Reason) Choice {
	if c, ok := q.nextCandidate(candidates); ok {
		return c
	}
	best, eligible := q.firstInRank(candidates, key)
	return q.newChoice(best, eligible, reason)
}

// firstInRank returns the member with the shortest wait for key among those that are not full, or nil,
// and the number of those members.
func (q *Query) firstInRank(candidates []*Member, key uint64) (first *Member, eligible int) {
	var best score
	for _, m := range candidates {
		if q.Full(m) {
			continue
		}
		eligible++
		if s := scoreOf(key, m); best.member == nil || s.less(best) {
			best = s
		}
	}
	return best.member, eligible
}

// score is one member's pseudo-random number for one identity.
type score struct {
	u      uint64
	member *Member
}

func scoreOf(key uint64, m *Member) score { return score{u: mix(key, m.key()), member: m} }

// key returns the memberKey of m, which need not be normalized.
func (m *Member) key() uint64 {
	if m.hash == 0 {
		return memberKey(m.ID)
	}
	return m.hash
}

// less orders by -log2(u)/weight, compared as products under 2^59, then by the larger u, then by
// the smaller name. The logarithm is monotonic, so u alone orders members of equal weight.
func (s score) less(t score) bool {
	if s.member.Weight != t.member.Weight {
		a, b := negLog2(s.u)*uint64(t.member.Weight), negLog2(t.u)*uint64(s.member.Weight)
		if a != b {
			return a < b
		}
	}
	if s.u != t.u {
		return s.u > t.u
	}
	return s.member.ID < t.member.ID
}

// rendezvousKey hashes both parts of an identity. Each has a length prefix, so different identities
// never produce the same input.
func rendezvousKey(id Identity) uint64 {
	var buf [KindBytesMax + KeyBytesMax + 2*binary.MaxVarintLen16]byte
	b := binary.AppendUvarint(buf[:0], uint64(len(id.Kind)))
	b = append(b, id.Kind...)
	b = binary.AppendUvarint(b, uint64(len(id.Key)))
	return xxh3.Hash(append(b, id.Key...))
}

// memberKey hashes a member's name. The name is stable across restarts, so a restarted member is
// chosen for the same keys.
func memberKey(id MemberID) uint64 { return xxh3.HashString(string(id)) }

// mix combines an identity's hash with a member's hash. It ends with the splitmix64 finalizer
// (Steele, Lea and Flood 2014). Without a finalizer, similar member names would get similar scores.
func mix(key, member uint64) uint64 {
	z := key + member*0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
