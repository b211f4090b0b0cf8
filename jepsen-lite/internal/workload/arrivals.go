package workload

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	// arrivalsPerSecond and arrivalTimeout limit the arrivals in progress to 300.
	arrivalsPerSecond = 20
	arrivalTimeout    = 15 * time.Second
	// A batch of arrivalBatch keys of arrivalKeyBytes makes a log entry that exceeds one packet.
	arrivalBatch, arrivalKeyBytes = 4, 400
)

// runArrivals places identities of [FloodKind] at a fixed rate until ctx is done. One call in each
// second places a batch of new identities. The history does not record these calls.
func runArrivals(ctx context.Context, c *lookupclient.Client) {
	atFixedRate(ctx, time.Second/arrivalsPerSecond, func(n int) {
		ctx, cancel := context.WithTimeout(ctx, arrivalTimeout)
		defer cancel()
		if key := n % arrivalsPerSecond; key != 0 {
			_, _, _ = c.Place(ctx, placement.Identity{Kind: FloodKind, Key: fmt.Sprint("arrival-", key)})
			return
		}
		batch := make([]placement.Identity, arrivalBatch)
		for i := range batch {
			batch[i] = placement.Identity{Kind: FloodKind, Key: fmt.Sprintf("%0*d", arrivalKeyBytes, n+i)}
		}
		_, _ = c.PlaceAll(ctx, batch)
	})
}

// atFixedRate starts a call in each interval, whether or not the earlier calls have returned. When ctx
// is done, it waits for them.
func atFixedRate(ctx context.Context, interval time.Duration, call func(n int)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-tick.C:
			calls.Go(func() { call(n) })
		case <-ctx.Done():
			return
		}
	}
}
