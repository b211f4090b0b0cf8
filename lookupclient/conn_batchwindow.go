package lookupclient

import (
	"context"
	"time"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

const (
	// batchWindow is how many identities a client's BatchPlace calls may have in flight. It is
	// twice what a leader works on concurrently. More would only be encoded, decoded and rejected,
	// which takes time from the work that the leader has admitted.
	batchWindow = 16 * BatchMax
	// batchWindowWait is how long an attempt waits for room in the window.
	batchWindowWait = time.Second
)

// enterBatchWindow waits for room for n identities. If there is none in time, it returns OVERLOADED,
// as the leader would. Otherwise the caller must release n from c.batchWindow.
func (c *Conn) enterBatchWindow(ctx context.Context, n int64) error {
	if c.batchWindow.TryAcquire(n) {
		return nil
	}
	wait := batchWindowWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the rest is for the call itself
	}
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if c.batchWindow.Acquire(waitCtx, n) == nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return balancer.MarkUnsent(status.FromContextError(err).Err())
	}
	const message = "this client has too many placements in flight; nothing was changed"
	return balancer.MarkUnsent(apiv1.Status(apiv1.ReasonOverloaded, message, nil, 0).Err())
}
