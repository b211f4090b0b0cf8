package leader

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// Saturation is how long a new activation would wait in a member's queue, compared with its kind's
// confirmation timeout. If activations waited for most of that time, their callers would time out
// first, and the member would work only for callers that have left.
type Saturation uint8

// The levels of Saturation. The zero value is a shorter wait.
const (
	// Busy is a wait of more than a quarter of the timeout.
	Busy Saturation = iota + 1
	// Full is a wait of more than half of the timeout.
	Full
)

// Saturated returns the members that are Busy or Full for a kind, as of the last clock tick. The
// caller must not modify the result. Saturated takes no lock.
func (d *Driver) Saturated(kind string) map[placement.Incarnation]Saturation {
	if byKind := d.saturated.Load(); byKind != nil {
		return (*byKind)[kind]
	}
	return nil
}

// updateSaturated computes what Saturated returns. A member is saturated only for the kinds that
// are held up in its queue: a kind without an Activate function does not wait there.
func (d *Driver) updateSaturated(now lease.Instant) {
	v := d.group.View()
	byKind := map[string]map[placement.Incarnation]Saturation{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for inc, m := range d.mu.orders.byOwner {
		wait := m.expectedWait(now)
		m.decay()
		kind := ""
		for o := range ordersIn(&m.waiting) {
			if now.Sub(o.since) < clockTick {
				break
			}
			if o.Identity.Kind == kind {
				continue
			}
			kind = o.Identity.Kind
			if level := Saturation(min(4*wait/d.confirmTimeout(v, kind), 2)); level != 0 {
				if byKind[kind] == nil {
					byKind[kind] = map[placement.Incarnation]Saturation{}
				}
				byKind[kind][inc] = level
			}
		}
	}
	d.saturated.Store(&byKind)
}
