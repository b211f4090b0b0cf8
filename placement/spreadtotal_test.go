package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
)

// table holds how many identities each member owns of each kind. A negative count means that the
// member does not host the kind.
type table struct {
	members []*Member
	owned   [][]int // by kind, then by member
	earlier []*Spread
}

func newTable(owned ...[]int) *table {
	t := &table{owned: owned}
	for i := range owned[0] {
		t.members = append(t.members, &Member{ID: MemberID(fmt.Sprint("m", i)), Incarnation: Incarnation(i + 1), Weight: 100, State: MemberLive})
	}
	return t
}

// step computes the shares as the leader does, and makes one move of the first kind in order that is
// uneven. It returns the kind, or -1, and the indexes of the two members.
func (t *table) step(test *testing.T, order []int, finish bool) (kind, from, to int) {
	spreads := make([]*Spread, len(t.owned))
	for k, row := range t.owned {
		spreads[k] = &Spread{Strategy: Rendezvous{}, Within: 10, Finish: finish}
		for i, n := range row {
			if n >= 0 {
				spreads[k].Members = append(spreads[k].Members, SpreadMember{Member: t.members[i], Owned: uint32(n), Load: uint32(n)})
			}
		}
	}
	ShareJointly(spreads)
	KeepShares(spreads, t.earlier)
	t.earlier = spreads
	for _, k := range order {
		if spreads[k].Uneven() == 0 {
			continue
		}
		var movable []OwnedIdentity
		for i, n := range t.owned[k] {
			if n > 0 {
				movable = append(movable, OwnedIdentity{Identity{fmt.Sprint("k", k), fmt.Sprint(i, "-", n)}, Incarnation(i + 1), 1})
			}
		}
		moves := spreads[k].Even(movable, 1)
		if len(moves) != 1 {
			test.Fatalf("kind %d of %v is uneven, but got %d moves, want 1", k, t.owned, len(moves))
		}
		from, to = int(moves[0].Owner-1), int(moves[0].To.Incarnation-1)
		t.owned[k][from]--
		t.owned[k][to]++
		return k, from, to
	}
	return -1, 0, 0
}

func (t *table) totals() []int {
	totals := make([]int, len(t.members))
	for _, row := range t.owned {
		for i, n := range row {
			totals[i] += max(0, n)
		}
	}
	return totals
}

func TestShareJointly(t *testing.T) {
	times := func(n int, row ...int) (rows [][]int) {
		for range n {
			rows = append(rows, slices.Clone(row))
		}
		return rows
	}
	for name, tt := range map[string]struct {
		owned [][]int
		moves int
		want  []int // totals, sorted
	}{
		"few identities":      {times(1, 2, 2, 2, 2, 0, 0, 0, 0), 4, []int{1, 1, 1, 1, 1, 1, 1, 1}},
		"fewer than members":  {times(1, 0, 0, 1, 2), 1, []int{0, 1, 1, 1}},
		"off by one":          {times(1, 3, 2, 1), 0, []int{1, 2, 3}},
		"singletons":          {times(12, 1, 0, 0), 8, []int{4, 4, 4}},
		"two singletons":      {times(2, 0, 0, 1), 1, []int{0, 1, 1}},
		"pairs":               {times(12, 2, 0, 0), 16, []int{8, 8, 8}},
		"deviations add up":   {times(6, 3, 2, 1), 5, []int{11, 12, 13}},
		"deviations cancel":   {[][]int{{3, 2, 1}, {1, 2, 3}}, 0, []int{4, 4, 4}},
		"not hosted by third": {times(6, 1, 0, -1), 3, []int{0, 3, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			tb, moves := newTable(tt.owned...), 0
			order := rand.New(rand.NewPCG(1, 1)).Perm(len(tt.owned))
			for kind, _, _ := tb.step(t, order, false); kind >= 0 && moves < 100; kind, _, _ = tb.step(t, order, true) {
				moves++
			}
			if got := slices.Sorted(slices.Values(tb.totals())); !slices.Equal(got, tt.want) || moves != tt.moves {
				t.Errorf("got totals %v after %d moves, want %v after %d", got, moves, tt.want, tt.moves)
			}
		})
	}
}

// The kinds move in any order, and the shares are computed again after each move. No member gets back
// a kind from a member to which it gave some, and the moves end.
func TestShareJointly_NeverMovesBack(t *testing.T) {
	for seed := range uint64(longtest.Rounds(20_000, 500)) {
		rng := rand.New(rand.NewPCG(seed, 22))
		members, uniform := 2+rng.IntN(6), seed%2 == 0
		owned := make([][]int, 1+rng.IntN(8))
		for k := range owned {
			owned[k] = make([]int, members)
			first := 1 + rng.IntN(members)
			for range 1 + rng.IntN(1<<rng.IntN(5)) {
				owned[k][rng.IntN(first)]++
			}
			if !uniform && rng.IntN(3) == 0 {
				owned[k][rng.IntN(members)] = -1
			}
		}
		tb, start := newTable(owned...), fmt.Sprint(owned)
		for _, m := range tb.members {
			if !uniform {
				m.Weight = 50 * (1 + rng.Uint32N(4))
			}
		}
		made := map[[3]int]bool{}
		for moves := 0; ; moves++ {
			kind, from, to := tb.step(t, rng.Perm(len(owned)), moves > 0)
			if kind < 0 {
				break
			}
			made[[3]int{kind, from, to}] = true
			if made[[3]int{kind, to, from}] || moves > 200 {
				t.Fatalf("seed %d: move %d takes kind %d back from %d to %d; from %s to %v", seed, moves, kind, from, to, start, owned)
			}
		}
		if !uniform {
			continue
		}
		for _, row := range append(owned, tb.totals()) {
			if slices.Min(row) == 0 && slices.Max(row) > 1 {
				t.Fatalf("seed %d: %s ends as %v: %v has an empty member and one with two", seed, start, owned, row)
			}
		}
	}
}
