package placement_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/berth/berth/placement"
)

func TestFillTable_ChoosesLikeBalanced(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for size := range 20 {
		var members []*placement.Member
		loads := map[placement.Incarnation]uint32{}
		for i := range size {
			m := &placement.Member{ID: placement.MemberID(fmt.Sprintf("m%02d", i)), Incarnation: placement.Incarnation(i + 1)}
			m.Weight = 1 + random.Uint32N(3)
			m.Capacity = random.Uint32N(4) // one means full
			members = append(members, m)
			loads[m.Incarnation] = random.Uint32N(3)
		}
		q := &placement.Query{
			Displaced: true,
			Load:      func(*placement.Member) uint32 { return 1 },
			KindLoad:  func(m *placement.Member) uint32 { return loads[m.Incarnation] },
		}
		table := placement.NewFillTable(q, members, loads)
		for key := range 100 {
			q.Identity = placement.Identity{Kind: "cart", Key: fmt.Sprint(key)}
			want := placement.Balanced{}.Choose(q, members)
			if got := table.Choose(q); got != want {
				t.Fatalf("%d members, key %d: got %v, want %v", size, key, got, want)
			}
			if want.Owner == 0 {
				break
			}
			// A new identity can go to any member in between.
			for _, m := range []*placement.Member{members[want.Owner-1], members[random.IntN(size)]} {
				table.Add(m)
				loads[m.Incarnation]++
			}
		}
	}
}
