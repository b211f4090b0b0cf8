package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/jepsen-lite/workload"
)

// placeTimers places timers until the faults have ended, and at least one timer has a deadline.
func (w *world) placeTimers(c *caller, ctx context.Context) {
	workload.PlaceTimers(ctx, c.client, func() bool {
		waiting, done := w.counters.Timers()
		return w.healed.Load() && len(waiting)+done > 0
	})
}

// awaitTimers waits until every stored deadline has been handled.
func (w *world) awaitTimers(healed time.Time) {
	w.eventually(healed, "every alarm is called", func(context.Context) error {
		if waiting, done := w.counters.Timers(); len(waiting) > 0 || done == 0 {
			return fmt.Errorf("%d timers are done, and %v are waiting", done, waiting)
		}
		return nil
	})
}
