package lookupclient

import (
	"time"

	"github.com/berth/berth/lookupclient/internal/leaderdial"
)

// This file decides when a member's loop ticks. A tick follows each event, and repeats while work is
// in progress. Otherwise the loop sleeps until its next deadline.

// loopTick is the shortest interval between ticks.
const loopTick = 50 * time.Millisecond

// tickTimer fires at multiples of loopTick on the wall clock, so that the idle releases of all
// members coincide.
type tickTimer struct {
	*time.Timer
	asleep bool // it skips at least one multiple
}

// schedule sets the timer to the first multiple after now that is at least wait away. now must be
// read before wait is computed, or a wait that ends at a multiple would miss it.
func (t *tickTimer) schedule(now time.Time, wait time.Duration) {
	wait = roundUp(now, max(wait, 1), loopTick)
	t.asleep = wait > loopTick
	t.Reset(wait)
}

// wake makes the timer fire at the next multiple.
func (t *tickTimer) wake() {
	if t.asleep {
		t.schedule(time.Now(), 0)
	}
}

// roundUp lengthens a wait from now, so that it ends at a multiple of period on the wall clock.
func roundUp(now time.Time, wait, period time.Duration) time.Duration {
	return now.Add(wait - 1).Truncate(period).Add(period).Sub(now)
}

// sleepMax limits a sleep, because a suspend delays the timer but not the lease.
const sleepMax = leaderdial.ResendInterval

// untilTick returns how long the loop needs no tick, unless there is an event.
func (l *memberLoop) untilTick() time.Duration {
	if l.stream == nil || l.leave != nil || len(l.declarations)+len(l.unverified) > 0 || l.alarms.tracker.AwaitsOutcomes() {
		return 0
	}
	due := l.ttl / 4
	if l.keepalives.Outstanding() {
		due = l.keepaliveTimeout() / 2 // a late keepalive is rare, so it may have all ticks
	}
	return min(time.Duration(l.keepalives.Asked())+due-l.m.config.Now(), l.table.untilTick())
}

// untilTick returns how long the table needs no tick, unless it changes.
func (t *activationTable) untilTick() time.Duration {
	if n := t.counts(); n.activations != n.held || n.orphans+n.reports+len(t.stopWaits) > 0 {
		return 0
	}
	wait := sleepMax
	for _, k := range t.kinds {
		if len(k.stops.scheduled)+len(k.stops.reserved) > 0 {
			return 0
		}
		if len(k.unused.queue) > 0 {
			wait = min(wait, k.IdleTimeout-time.Since(k.unused.queue[0].since))
		}
		wait = min(wait, k.recent.untilExcess(&k.Kind))
	}
	return wait
}
