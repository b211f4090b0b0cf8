package placement

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// weightedMembers returns n members, sorted by name, with random weights out of the given number.
func weightedMembers(rng *rand.Rand, n, weights int) []*Member {
	members := make([]*Member, n)
	for i := range members {
		members[i] = &Member{ID: MemberID(fmt.Sprintf("m%04d", i)), Incarnation: Incarnation(i + 1), Weight: uint32(1 + rng.IntN(weights))}
		members[i].Normalize()
	}
	return members
}

// The table makes the choices of Rendezvous and Balanced, with any weights, capacities and failed candidates.
func TestRendezvousTableMatchesStrategy(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	reasons := map[Reason]bool{}
	for round := range 600 {
		members := weightedMembers(rng, rng.IntN(1+rng.IntN(40)), []int{1, 3, WeightMax}[round%3])
		for _, m := range members {
			m.Capacity = uint32(rng.IntN(1 + round%4))
			if round%5 == 0 {
				m.hash = uint64(rng.IntN(4)) // ties, and members that are not normalized
			}
		}
		table := NewRendezvousTable(members)
		for i := range 30 {
			load := func(m *Member) uint32 { return uint32(mix(uint64(i), uint64(m.Incarnation)) % 4) }
			q := &Query{Identity: Identity{"cart", fmt.Sprint(round, i)}, Load: load, KindLoad: load}
			switch rng.IntN(4) {
			case 0:
				q.Attempt, q.Failed = uint8(rng.IntN(3)), Incarnation(rng.IntN(len(members)+2))
			case 1:
				q.KindCapacity = uint32(rng.IntN(4))
			}
			got, want := table.Choose(q), Rendezvous{}.Choose(q, members)
			if got != want {
				t.Fatalf("round %d, query %d, %d members: got %+v, want %+v", round, i, len(members), got, want)
			}
			reasons[got.Reason] = true
			if got, want := table.ChooseBalanced(q), (Balanced{}).Choose(q, members); got != want {
				t.Fatalf("round %d, query %d, balanced: got %+v, want %+v", round, i, got, want)
			}
		}
	}
	for _, r := range []Reason{ReasonNone, ReasonRendezvous, ReasonOnly, ReasonNextCandidate} {
		if !reasons[r] {
			t.Errorf("no choice had the reason %v", r)
		}
	}
}

// BenchmarkRendezvousTable measures a first choice with and without the table.
func BenchmarkRendezvousTable(b *testing.B) {
	for _, c := range []struct{ members, weights int }{{3, 1}, {1000, 1}, {1000, 3}} {
		members := weightedMembers(rand.New(rand.NewPCG(1, 2)), c.members, c.weights)
		run := func(name string, choose func(*Query) Choice) {
			b.Run(fmt.Sprintf("members=%d/weights=%d/%s", c.members, c.weights, name), func(b *testing.B) {
				q := &Query{Identity: Identity{"k", "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"}}
				for b.Loop() {
					choose(q)
				}
			})
		}
		run("strategy", func(q *Query) Choice { return Rendezvous{}.Choose(q, members) })
		run("table", NewRendezvousTable(members).Choose)
	}
}
