package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
)

// hasPinning reports whether, in the run with this seed, the members also place identities on themselves.
func hasPinning(seed uint64) bool {
	// 17 is coprime to the moduli of the other choices that depend on the seed, so all combinations occur.
	return seed > lastMutantSeed && seed%17 < 6
}

// awaitPinLevel waits until the new cluster has reached the feature level that allows pinning. Call it before
// the first fault.
func (w *world) awaitPinLevel() {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	w.eventually(time.Now(), "the cluster has its feature level", func(ctx context.Context) error {
		status, err := apiv1.NewClusterClient(client.Conn()).Status(ctx, &apiv1.StatusRequest{})
		if err == nil && status.FeatureLevel < fsm.PinLevel {
			return fmt.Errorf("it has level %d", status.FeatureLevel)
		}
		return err
	})
}

// placeOnOwnMember repeatedly places identities on the member that runs on the caller's host, until ctx is
// done. The other callers compete for the same identities.
func (c *caller) placeOnOwnMember(ctx context.Context) {
	for ctx.Err() == nil {
		c.w.mu.Lock()
		m := c.w.members[c.host]
		c.w.mu.Unlock()
		if m != nil {
			call, cancel := context.WithTimeout(ctx, time.Second+c.drawDuration(5*time.Second))
			_, _ = c.PlaceOn(call, c.unpinned(), m.State().Incarnation) // the result is in the history
			cancel()
		}
		c.think(ctx)
	}
}
