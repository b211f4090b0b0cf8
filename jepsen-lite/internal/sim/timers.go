package sim

import (
	"context"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// placeTimers places timers until the faults have ended, and at least one timer has a deadline.
func (w *world) placeTimers(c *caller, ctx context.Context) {
	workload.PlaceTimers(ctx, c.client, func() bool { return w.healed.Load() && w.counters.HasTimers() })
}

// awaitTimers waits until every stored deadline has been handled.
func (w *world) awaitTimers(healed time.Time) {
	w.eventually(healed, "every alarm is called", func(context.Context) error { return w.counters.CloseTimers() })
}
