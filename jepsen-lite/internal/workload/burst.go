package workload

import (
	"context"
	"fmt"
	"sync"

	"github.com/berth/berth/lookupclient"
)

const (
	// burstSize is the number of operations in a burst. The first goes alone, and the rest share a
	// message.
	burstSize = 4
	// burstPause is how many of a worker's pauses lie between two bursts.
	burstPause = 3
)

// runBursts starts several operations of one type at the same moment on one client, again and again.
// Independent workers almost never overlap, so only bursts fill a pipeline's batches.
func (w *Clients) runBursts(ctx context.Context, c *lookupclient.Client) {
	var workers [burstSize]*worker
	for i := range workers {
		workers[i] = w.newWorker(fmt.Sprintf("b%d", i+1), 7*seedStride+i).connect(c, "")
		workers[i].pool = w.pools[len(w.pools)-1]
	}
	for ctx.Err() == nil {
		f := DrawOperation(workers[0].Random)
		var burst sync.WaitGroup
		for _, a := range workers {
			burst.Go(func() { a.doOperation(ctx, a.identity(a.pool.take(a.Random.IntN)), f) })
		}
		burst.Wait()
		for range burstPause {
			workers[0].sleepBetweenOps(ctx)
		}
	}
}
