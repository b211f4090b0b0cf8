package sim

import (
	"context"

	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// activateOnDemand makes the current incarnation of the caller's member activate identities by
// itself, until ctx is done.
func (c *caller) activateOnDemand(ctx context.Context) {
	for ctx.Err() == nil {
		c.w.mu.Lock()
		m := c.w.members[c.host]
		c.w.mu.Unlock()
		if m != nil {
			workload.ActivateOnDemand(ctx, c.Random, m.client, m.Member, kinds[1])
		}
		c.think(ctx)
	}
}

// displaceOnDemand takes the self-activated identities away from their owners, until ctx is done.
func (c *caller) displaceOnDemand(ctx context.Context) {
	for ctx.Err() == nil {
		workload.DisplaceOnDemand(ctx, c.Random, c.client, kinds[1], c.w.hosts("m", c.w.Members))
		c.think(ctx)
	}
}
