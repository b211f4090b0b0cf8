package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// randomSpread returns a random distribution of one kind, and its movable identities.
func randomSpread(rng *rand.Rand, strategy Strategy) (*Spread, []OwnedIdentity) {
	s := &Spread{Strategy: strategy, Within: rng.Uint32N(40)}
	if rng.IntN(4) == 0 {
		s.KindCapacity = 1 + rng.Uint32N(40)
	}
	for i := range 1 + rng.IntN(8) {
		m := &Member{ID: MemberID(fmt.Sprint("m", i)), Incarnation: Incarnation(i + 1), Address: fmt.Sprintf("10.0.0.%d:9000", i), Weight: 1 + rng.Uint32N(300), State: MemberLive}
		other := rng.Uint32N(5)
		if rng.IntN(4) == 0 {
			m.Capacity = 1 + rng.Uint32N(60)
		}
		s.Members = append(s.Members, SpreadMember{Member: m, Load: other})
	}
	var candidates []OwnedIdentity
	for i := range rng.IntN(300) {
		o := &s.Members[rng.IntN(len(s.Members))]
		o.Owned++
		o.Load++
		if rng.IntN(10) > 0 {
			candidates = append(candidates, OwnedIdentity{Identity{Kind: "cart", Key: fmt.Sprint(i)}, o.Incarnation, MakeEpoch(1, uint64(i+1), 0)})
		}
	}
	return s, candidates
}

// deviation returns the total deviation of the members from their shares.
func (s *Spread) deviation() (n uint64) {
	for _, m := range s.Members {
		n += uint64(max(m.Owned, m.Share) - min(m.Owned, m.Share))
	}
	return n
}

// Shares are proportional to weight, never exceed capacity, and sum to the total if capacity
// allows.
func TestSpread_SharesFollowWeights(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 20))
		s, _ := randomSpread(rng, Rendezvous{})
		s.SetShares()
		total, shared, room := uint64(0), uint64(0), uint64(0)
		for i := range s.Members {
			m := &s.Members[i]
			total, shared, room = total+uint64(m.Owned), shared+uint64(m.Share), room+s.capacity(m)
			if uint64(m.Share) > s.capacity(m) {
				t.Fatalf("seed %d: %s has capacity %d, but a share of %d", seed, m.ID, s.capacity(m), m.Share)
			}
			for j := range s.Members {
				// The shares of two uncapped members are proportional to their weights, up to
				// rounding.
				o := &s.Members[j]
				if uint64(m.Share) < s.capacity(m) && uint64(o.Share) < s.capacity(o) {
					a, b := uint64(m.Share)*uint64(o.Weight), uint64(o.Share)*uint64(m.Weight)
					if max(a, b)-min(a, b) > uint64(m.Weight)+uint64(o.Weight) {
						t.Fatalf("seed %d: got shares %d and %d, want them proportional to the weights %d and %d", seed, m.Share, o.Share, m.Weight, o.Weight)
					}
				}
			}
		}
		if shared != min(total, room) {
			t.Fatalf("seed %d: with %d owned and capacity %d the shares sum to %d, want the smaller of the two", seed, total, room, shared)
		}
	}
}

// The time for each member should hardly depend on their number.
func BenchmarkSpread_SetShares(b *testing.B) {
	for _, members := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			s := &Spread{Strategy: Rendezvous{}}
			for i := range members {
				m := &Member{ID: MemberID(fmt.Sprint("m", i)), Incarnation: Incarnation(i + 1), Weight: 100}
				s.Members = append(s.Members, SpreadMember{Member: m, Owned: uint32(10 + i%2), Load: 20})
			}
			for b.Loop() {
				s.SetShares()
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*members), "ns/member")
		})
	}
}

// Even terminates and is deterministic. Each move reduces the deviation and respects capacity, and
// balanced members are left unchanged. Unless something prevents it, all members end within the
// tolerance.
func TestSpread_EvenConverges(t *testing.T) {
	moved, even := 0, 0
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 21))
		s, candidates := randomSpread(rng, strategies[seed%uint64(len(strategies))])
		s.SetShares()
		before, uneven := s.deviation(), s.Uneven()
		owned := map[Incarnation]uint32{}
		for _, m := range s.Members {
			owned[m.Incarnation] = m.Owned
		}
		again := *s
		again.Members = slices.Clone(s.Members)
		most := []int{1 << 20, rng.IntN(10)}[rng.IntN(2)]
		moves := s.Even(candidates, most)
		if len(moves) > most || uneven == 0 && len(moves) > 0 {
			t.Fatalf("seed %d: got %d moves, want at most %d, and none unless a member is uneven (%d are)", seed, len(moves), most, uneven)
		}
		if got, want := s.deviation(), before-2*uint64(len(moves)); got != want {
			t.Fatalf("seed %d: %d moves took the deviation from %d to %d, want %d", seed, len(moves), before, got, want)
		}
		seen := map[Identity]bool{}
		for _, m := range moves {
			if seen[m.Identity] || m.Owner == m.To.Incarnation || !slices.Contains(candidates, m.OwnedIdentity) {
				t.Fatalf("seed %d: got move %+v, want a movable identity, moved once, to another member", seed, m)
			}
			seen[m.Identity] = true
			if fillsEmpty := owned[m.To.Incarnation] == 0 && owned[m.Owner] > 1; !fillsEmpty && !again.needs(m.Owner, m.To.Incarnation, owned) {
				t.Fatalf("seed %d: got move %+v between members within the tolerance, want none", seed, m)
			}
			owned[m.Owner]--
			owned[m.To.Incarnation]++
		}
		full := false
		for i := range s.Members {
			m := &s.Members[i]
			if owned[m.Incarnation] != m.Owned {
				t.Fatalf("seed %d: %s has Owned = %d, want %d", seed, m.ID, m.Owned, owned[m.Incarnation])
			}
			full = full || uint64(m.Owned) > s.capacity(m)
		}
		if slices.Compare(textOf(again.Even(candidates, most)), textOf(moves)) != 0 {
			t.Fatalf("seed %d: a second run gave other moves, want the same", seed)
		}
		if rest := s.Even(nil, most); len(rest) != 0 {
			t.Fatalf("seed %d: Even(nil) = %v, want no moves", seed, rest)
		}
		moved += len(moves)
		// Immovable identities and exhausted capacity can prevent a balanced result.
		if len(moves) < most && !full && s.Uneven() == 0 {
			even++
		}
		if len(moves) < most && s.Uneven() > 0 && !full && len(candidates) > 0 && movable(s, candidates, seen) {
			t.Fatalf("seed %d: Even stopped with %d uneven members, although more could move", seed, s.Uneven())
		}
	}
	t.Logf("%d moves; all members were balanced in %d of 2,000", moved, even)
	if moved < 1000 || even < 500 {
		t.Errorf("got %d moves and %d balanced results, want at least 1000 and 500", moved, even)
	}
}

// needs reports whether the source or the destination of a move is outside the tolerance.
func (s *Spread) needs(from, to Incarnation, owned map[Incarnation]uint32) bool {
	for _, m := range s.Members {
		m.Owned = owned[m.Incarnation]
		if m.Incarnation == from && s.overloaded(&m) || m.Incarnation == to && s.underloaded(&m) {
			return true
		}
	}
	return false
}

func textOf(moves []SpreadMove) (list []string) {
	for _, m := range moves {
		list = append(list, fmt.Sprint(m.Identity, m.Owner, m.To.ID, m.Reason))
	}
	return list
}

// movable reports whether a movable identity remains on an overloaded member, or on a member above
// its share while another is underloaded.
func movable(s *Spread, candidates []OwnedIdentity, moved map[Identity]bool) bool {
	left := map[Incarnation]bool{}
	for _, o := range candidates {
		if !moved[o.Identity] {
			left[o.Owner] = true
		}
	}
	for i := range s.Members {
		for j := range s.Members {
			from, to := &s.Members[i], &s.Members[j]
			if left[from.Incarnation] && from.Owned > from.Share && to.Owned < to.Share && (s.overloaded(from) || s.underloaded(to)) {
				return true
			}
		}
	}
	return false
}

// Under rendezvous, a new member receives identities that it would have owned from the start, as
// far as that balances the members.
func TestSpread_EvenFollowsStrategy(t *testing.T) {
	s := &Spread{Strategy: Rendezvous{}, Within: 10}
	var candidates []OwnedIdentity
	for i := range 4 {
		s.Members = append(s.Members, SpreadMember{Member: &Member{ID: MemberID(fmt.Sprint("m", i)), Incarnation: Incarnation(i + 1), Weight: 100, State: MemberLive}})
	}
	all := make([]*Member, 4)
	for i := range all {
		all[i] = s.Members[i].Member
	}
	for i := range 3000 {
		id := Identity{Kind: "cart", Key: fmt.Sprint(i)}
		owner := Rendezvous{}.Choose(&Query{Identity: id}, all[:3]).Owner
		s.Members[owner-1].Owned++
		s.Members[owner-1].Load++
		candidates = append(candidates, OwnedIdentity{id, owner, 1})
	}
	s.SetShares()
	moves, preferredOnly := s.Even(candidates, 1<<20), 0
	for _, m := range moves {
		if (Rendezvous{}).Choose(&Query{Identity: m.Identity}, all).Owner == m.To.Incarnation {
			preferredOnly++
		}
	}
	t.Logf("%d moves, %d of them to the strategy's choice", len(moves), preferredOnly)
	if len(moves) < 600 || len(moves) > 760 || preferredOnly < len(moves)*95/100 || s.Uneven() != 0 {
		t.Errorf("got %d moves, %d of them to the strategy's choice, and %d uneven members; want 600 to 760, 95%% and 0", len(moves), preferredOnly, s.Uneven())
	}
}

// A spread without members or without identities needs no moves.
func TestSpread_Empty(t *testing.T) {
	s := &Spread{Strategy: LeastLoaded{}}
	s.SetShares()
	if moves := s.Even([]OwnedIdentity{{Identity{Kind: "a", Key: "b"}, 7, 1}}, 10); len(moves) != 0 {
		t.Errorf("without members: got moves %v, want none", moves)
	}
	s.Members = []SpreadMember{{Member: &Member{ID: "m", Incarnation: 1, Weight: 1}}}
	s.SetShares()
	if moves := s.Even(nil, 10); len(moves) != 0 || s.Members[0].Share != 0 {
		t.Errorf("without identities: got moves %v and %+v, want none and a share of 0", moves, s.Members[0])
	}
}
