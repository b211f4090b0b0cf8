package workload

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// The always-on counters have a State, and their requests share writes through State.Batch.

// batchRequests is how many requests arrive together. The first writes alone, while the others queue.
const batchRequests = 3

// counterWrite is what a write of a batched counter finds in its context.
type counterWrite struct {
	activation *lookupclient.Activation
	latency    time.Duration
}

type counterWriteKey struct{}

func (h *CounterHost) isBatched(a *lookupclient.Activation) bool {
	return a.Identity.Kind == history.AlwaysOnKind && !h.Unclaimed
}

// batchedKind returns k with the State.
func (h *CounterHost) batchedKind(k lookupclient.Kind) lookupclient.Kind {
	h.batched.Write = h.storeBatch
	h.batched.Claim = func(_ context.Context, id placement.Identity, epoch placement.Epoch) (uint64, error) {
		return h.Database.Load(id.String(), uint64(epoch))
	}
	k.Activate = func(_ context.Context, a *lookupclient.Activation) error {
		value, err := h.batched.Get(a)
		h.register(a, value)
		return err
	}
	return h.batched.Kind(k)
}

// storeBatch stores each count up to value, so that the history shows a lost update as for any counter.
func (h *CounterHost) storeBatch(ctx context.Context, id placement.Identity, epoch placement.Epoch, value uint64) error {
	write := ctx.Value(counterWriteKey{}).(counterWrite)
	time.Sleep(write.latency)
	for c := write.activation.Value.(*counter); c.value < value; c.value++ {
		if err := h.Database.Store(id.String(), h.Name, uint64(epoch), c.value+1); err != nil {
			return err
		}
	}
	return nil
}

// incrementTogether sends concurrent requests to one counter.
func (h *CounterHost) incrementTogether(
	ctx context.Context, m *lookupclient.Member, target *lookupclient.Activation, latency time.Duration,
) {
	// The handlers interleave, and holds must not overlap. So a hold is only the moment of the response.
	handler := func(ctx context.Context, a *lookupclient.Activation) error {
		count, err := h.writeBatched(ctx, a, latency/2) // the requests need two writes
		if hold := h.holdOf(a); err == nil && hold.observe(a.Check) == nil {
			hold.hold.Why = fmt.Sprint(history.RespondedWith, count)
			hold.record()
		}
		return nil // the history has the outcome
	}
	var requests sync.WaitGroup
	for range batchRequests {
		requests.Go(func() { _ = m.Do(ctx, target.Identity, target.Epoch, handler) })
	}
	requests.Wait()
}

// writeBatched adds one, and returns the new count.
func (h *CounterHost) writeBatched(ctx context.Context, a *lookupclient.Activation, latency time.Duration) (uint64, error) {
	ctx = context.WithValue(ctx, counterWriteKey{}, counterWrite{a, latency})
	return h.batched.Batch(ctx, a, func(n *uint64) error { *n++; return nil })
}
