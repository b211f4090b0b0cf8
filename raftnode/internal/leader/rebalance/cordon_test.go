package rebalance

import (
	"testing"
	"time"

	"github.com/berth/berth/fsm"
)

// Nothing leaves a cordoned member. Ending the cordon restarts the hold-back time, although the
// others have been uneven for longer.
func TestBalancer_Cordon(t *testing.T) {
	w := uneven(t)
	w.do(&fsm.Cordon{Incarnation: w.incarnation("a")})
	w.wantNoMoves(time.Minute, "while the only owner is cordoned")

	w = uneven(t)
	w.do(&fsm.Cordon{Incarnation: w.incarnation("c")})
	w.wantNoMoves(10*time.Second, "within the hold-back time")
	w.do(&fsm.Cordon{Incarnation: w.incarnation("c"), Off: true})
	w.wantNoMoves(14*time.Second, "within the hold-back time after the uncordon")
	w.run(time.Minute)
	w.wantOwned("c", 285, 300)
}
