package placement

import (
	"fmt"
	"math"
	"testing"
)

// An empty member with the fraction p of the weight gets a new identity if either draw hits it.
func TestBalanced_EmptyMemberGetsAtMostTwoShares(t *testing.T) {
	const keys = 20000
	for _, weights := range [][]uint32{{1, 1}, {5, 95}, {2, 1, 1, 4}, {1, 1, 1, 1, 1, 1, 1, 1}} {
		from, total := loopback(len(weights)), 0.0
		for i, m := range from {
			m.Weight = weights[i]
			total += float64(m.Weight)
		}
		owned := map[*Member]uint32{}
		for _, m := range from[1:] {
			owned[m] = 1 << 30
		}
		for i := range keys {
			m, _ := pick(Balanced{}, Query{Identity: Identity{"k", fmt.Sprint(i)}, KindLoad: func(m *Member) uint32 { return owned[m] }}, from)
			owned[m]++
		}
		p := float64(weights[0]) / total
		if got, want := float64(owned[from[0]])/(keys*p), 2-p; math.Abs(got-want) > 0.1 {
			t.Errorf("weights %v: the empty member got %.2f shares, want %.2f", weights, got, want)
		}
	}
}

func TestBalanced_DisplacedFillByWeight(t *testing.T) {
	from := loopback(4)
	from[0].Weight, from[1].Weight, from[2].Weight, from[3].Weight = 1, 1, 2, 9
	from[3].Capacity = 5
	owned := map[*Member]uint32{from[0]: 50, from[1]: 10}
	load := func(m *Member) uint32 { return owned[m] }
	for i := range 55 {
		m, reason := pick(Balanced{}, Query{Identity: Identity{"k", fmt.Sprint(i)}, Displaced: true, Load: load, KindLoad: load}, from)
		if reason != ReasonEmptiest {
			t.Fatalf("got the reason %v, want %v", reason, ReasonEmptiest)
		}
		owned[m]++
	}
	for i, want := range []uint32{50, 20, 40, 5} {
		if got := owned[from[i]]; got != want {
			t.Errorf("member %d owns %d, want %d", i, got, want)
		}
	}
}

// Kinds with one identity each must not pile up on one member.
func TestBalanced_TiesFollowRendezvous(t *testing.T) {
	from := loopback(8)
	for i := range 100 {
		q := Query{Identity: Identity{fmt.Sprint("k", i), "only"}, Displaced: i%2 == 0}
		got, _ := pick(Balanced{}, q, from)
		if want, _ := pick(Rendezvous{}, q, from); got != want {
			t.Errorf("%v: got %s, want %s", q.Identity, got.ID, want.ID)
		}
	}
}
