package leaderdial

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// turnWait is how long a direct attempt waits for its turn, because the one ahead of it may hang.
	// A relayed attempt waits twice as long: the one ahead of it has reached a server directly.
	turnWait = time.Second
	// turnWeight is the weight of a relayed attempt. A direct one has weight 1.
	turnWeight = 1 << 20
)

// takeTurn keeps a relayed attempt from exchanging its first message while another attempt does.
// The leader keeps only the stream that arrives last, but the member keeps the one that responds
// first. On a slow network they could otherwise disagree every time.
func takeTurn(ctx context.Context, turns *semaphore.Weighted, r route) (release func()) {
	weight, wait := int64(1), turnWait
	if r.isRelay() {
		weight, wait = turnWeight, 2*turnWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if turns.Acquire(ctx, weight) != nil {
		return func() {}
	}
	return func() { turns.Release(weight) }
}
