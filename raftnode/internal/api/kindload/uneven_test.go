package kindload

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func TestFindExcess(t *testing.T) {
	for name, tt := range map[string]struct {
		owned    [2]int
		second   placement.Member
		settings placement.KindSettings
		hidden   bool
		want     Excess
	}{
		"at the threshold": {owned: [2]int{750, 250}, want: Excess{"cart", "m0", 750, 500}},
		"below it":         {owned: [2]int{749, 251}},
		"small":            {owned: [2]int{999, 0}},
		"even by weight":   {owned: [2]int{900, 100}, second: placement.Member{Weight: 10}},
		"no room":          {owned: [2]int{900, 100}, second: placement.Member{Capacity: 100}},
		"cordoned":         {owned: [2]int{1000, 0}, second: placement.Member{Cordoned: true}},
		"rebalanced":       {owned: [2]int{1000, 0}, settings: placement.KindSettings{Rebalance: true}},
		"local":            {owned: [2]int{1000, 0}, settings: placement.KindSettings{Strategy: "prefer-local"}},
		"not the caller's": {owned: [2]int{1000, 0}, hidden: true},
	} {
		e := snapshot.NewEditor(snapshot.Empty())
		if err := e.SetKind("cart", tt.settings); err != nil {
			t.Fatal(err)
		}
		for i, m := range []placement.Member{{}, tt.second} {
			m.ID, m.Incarnation = placement.MemberID(fmt.Sprint("m", i)), placement.Incarnation(i+1)
			m.State, m.Kinds = placement.MemberLive, []string{"cart"}
			m.Normalize()
			e.Join(&m)
			for n := range tt.owned[i] {
				e.Seek(placement.Identity{Kind: "cart", Key: fmt.Sprint(i, "-", n)})
				e.Put(placement.Entry{Phase: placement.Settled, Owner: m.Incarnation, Epoch: 1})
			}
		}
		got, ok := FindExcess(e.Publish(), func(string) bool { return !tt.hidden })
		if got != tt.want || ok != (tt.want != Excess{}) {
			t.Errorf("%s: got %+v, %t, want %+v", name, got, ok, tt.want)
		}
	}
}
