// Package balancing gives the kinds of a fault test the settings of feature level 6. The simulator
// and the runner of real clusters share it. Both settings make the leader choose owners from what only it
// knows, so these tests must show that the replicas still agree.
package balancing

import (
	"context"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// SetUp gives the kinds the strategy balanced, and has them rebalanced by requests. It is idempotent.
func SetUp(ctx context.Context, c *lookupclient.Client, kinds ...string) error {
	update := lookupclient.KindUpdate{Strategy: "balanced", Rebalance: new(true), RebalanceBy: placement.RebalanceByRequests}
	for _, kind := range kinds {
		if _, err := c.SetKind(ctx, kind, update); err != nil {
			return err
		}
	}
	return nil
}
