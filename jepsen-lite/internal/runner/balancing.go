package runner

import (
	"context"

	"github.com/berth/berth/jepsen-lite/internal/balancing"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// setUpBalancing configures the kinds of a balanced scenario. The always-on counters stay rebalanced
// by identities, because they must reach every member sooner than rates can be measured.
func (k *cluster) setUpBalancing(ctx context.Context) error {
	if !k.config.Scenario.balanced {
		return nil
	}
	return k.operate(ctx, "balance the kinds", func(ctx context.Context, c *lookupclient.Client) error {
		return balancing.SetUp(ctx, c, identityKind, onDemandKind, history.CounterKind)
	})
}
