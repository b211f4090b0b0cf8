package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// addStalls adds a Stall fault to one plan out of three. It leaves the rest of the plan unchanged.
func (p *Plan) addStalls(r *rand.Rand) {
	if r.IntN(3) == 0 && !p.hasOverload() { // a stall can cause an election
		p.Faults = append(p.Faults, Fault{Kind: Stall})
	}
}

// beginStalls enables stalls if the plan has them. It is called before the run, so they also affect
// bootstrap. It requires a binary from Build.
func (p *Plan) beginStalls() {
	if slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == Stall }) {
		setPauses(stallDuration)
	} else {
		setPauses(nil)
	}
}

// endStalls disables stalls at the end of the fault phase.
func (w *world) endStalls() {
	time.Sleep(w.Length)
	if setPauses != nil {
		setPauses(nil)
	}
}

// Most stalls are short, as when other threads run first. One in longStallOdds is long, as on an
// overloaded machine.
const (
	shortStall    = 3 * time.Millisecond
	longStall     = time.Second
	longStallOdds = 64
)

// stallDuration returns how many nanoseconds a goroutine pauses before it locks a mutex in the
// named function.
func stallDuration(function string) int64 {
	// gRPC holds a mutex while it waits for the balancer's first update. A concurrent call blocks on
	// that mutex, which stops virtual time, so a stall in the balancer would never end.
	if !isProductCode(function) || strings.Contains(function, "/lookupclient/internal/balancer.") {
		return 0
	}
	most := shortStall
	if rand.IntN(longStallOdds) == 0 {
		most = longStall
	}
	return rand.Int64N(int64(most))
}

// isProductCode reports whether a function belongs to berth, excluding its test support.
// Dependencies must not stall: gRPC retries a call on a closed connection in a busy loop until
// another goroutine notices the close.
func isProductCode(function string) bool {
	name, ours := strings.CutPrefix(function, "github.com/berth/berth/")
	return ours && !strings.HasPrefix(name, "jepsen-lite/") && !strings.HasPrefix(name, "raftnode/raftnodetest.")
}
