package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// hasCounters reports whether a seed runs the counters. The modulus is coprime to the numbers of
// opening and closing scenes.
func hasCounters(seed uint64) bool { return seed%5 < 3 }

// setUpCounters places the always-on counters, before the first fault.
func (w *world) setUpCounters() {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	w.eventually(time.Now(), "the always-on identities are placed", func(ctx context.Context) error {
		return workload.SetUpCounters(ctx, client, w.Members)
	})
}

// startCounters starts the requests of each member, and the client that places and moves counters.
func (w *world) startCounters() {
	for _, name := range w.hosts("m", w.Members) {
		for i := range workload.CounterCallers(w.Unclaimed) {
			r := w.random(fmt.Sprint("counting-", name, "-", i))
			w.callers.wg.Go(func() {
				for w.callers.ctx.Err() == nil {
					w.mu.Lock()
					m := w.members[name]
					w.mu.Unlock()
					if m != nil {
						m.counters.Increment(w.callers.ctx, r, m.Member)
					}
					time.Sleep(time.Duration(r.Int64N(int64(workload.CounterIntervalMax))))
				}
			})
		}
	}
	w.callers.start(w.caller("shuffling", "c1", ""), func(c *caller, ctx context.Context) {
		for ctx.Err() == nil {
			workload.ShuffleCounter(ctx, c.Random, c.client, w.hosts("m", w.Members))
			c.think(ctx)
		}
	})
}

// awaitCounters waits until the always-on counters run, on all members.
func (w *world) awaitCounters(healed time.Time) {
	w.eventually(healed, "always-on identities run on all members", func(context.Context) error {
		if list := w.counters.MissingProgress(w.hosts("m", w.Members)); len(list) > 0 {
			return errors.New("waiting until " + strings.Join(list, ", and until "))
		}
		return nil
	})
}
