package sim

import (
	"context"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/balancing"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// balancedKinds returns the kinds that a seed places with the strategy balanced, and rebalances by
// requests. The always-on counters are not among them, because the run would have to last for twelve
// more leases until they move.
func (p *Plan) balancedKinds() []string {
	if p.Seed <= lastMutantSeed || p.Seed%13 >= 3 { // coprime to the other choices by seed
		return nil
	}
	return []string{kinds[0], kinds[1], history.CounterKind}
}

// setUpBalancing configures the plan's balanced kinds, before the first fault.
func (w *world) setUpBalancing() {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	w.eventually(time.Now(), "the kinds are balanced", func(ctx context.Context) error {
		return balancing.SetUp(ctx, client, w.balanced...)
	})
}
