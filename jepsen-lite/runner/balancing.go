package runner

import (
	"bytes"
	"context"
	"os/exec"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/internal/balancing"
	"github.com/berth/berth/lookupclient"
)

// setUpBalancing configures the kinds of a balanced scenario. The always-on counters stay rebalanced
// by identities, because they must reach every member sooner than rates can be measured.
func (k *cluster) setUpBalancing(ctx context.Context) error {
	if !k.config.Scenario.balanced {
		return nil
	}
	help, err := exec.CommandContext(ctx, k.config.Binary, "kind", "set", "--help").Output()
	if err == nil && !bytes.Contains(help, []byte("--rebalance-by")) {
		k.config.Note("the binary is too old for the strategy balanced and for rebalancing by requests; running without them")
		return nil
	}
	return k.operate(ctx, "balance the kinds", func(ctx context.Context, c *lookupclient.Client) error {
		return balancing.SetUp(ctx, c, identityKind, onDemandKind, history.CounterKind)
	})
}
