package offer

import (
	"fmt"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
)

func noneDisplaced(placement.Identity) bool { return false }

// An offer counts exactly once: while it is open, when only the view has its commit, and afterwards.
func TestBalanced_OffersCountOnce(t *testing.T) {
	for stage, advance := range map[string]func(*fixture) (finish func()){
		"open": func(*fixture) func() { return func() {} },
		"applied": func(f *fixture) func() {
			var c commit
			f.Tracker.mu.Lock()
			defer f.Tracker.mu.Unlock()
			for _, o := range f.offers {
				c.add(o, true)
				f.propose(f.ctx, 1, func(int) fsm.Command { return o.command() })
			}
			return func() { f.commit(&c, nil) }
		},
		"ended": func(f *fixture) func() {
			f.CommitPending(f.sent)
			return func() {}
		},
	} {
		run(t, func(f *fixture) {
			f.Tracker = NewTracker(f, f, func(placement.Identity) bool { return true }, highLimit)
			f.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "balanced"}})
			place := func(from, to int) {
				for i := from; i < to; i++ {
					id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
					f.Place(f.ctx, []fsm.Command{{Body: &fsm.Place{Identity: id}}}, func([]Result) {})
				}
			}
			place(0, 10)
			defer advance(f)()
			f.do(&fsm.Join{Member: placement.Member{ID: "m2", Address: "h:2", Kinds: []string{"cart"}}})
			place(10, 30)
			offered := map[placement.Incarnation]int{}
			for _, o := range f.sent {
				offered[o.Owner]++
			}
			if got := offered[f.member]; got != 15 {
				f.t.Errorf("%s: the first member got %d of 30 offers, want 15", stage, got)
			}
		})
	}
}
