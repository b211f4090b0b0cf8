package leader

import (
	"container/list"
	"time"
)

// OldestPending returns how long the oldest pending placement has waited for its current candidate
// to confirm, or zero if there is none. A wait that began before the tenure counts from the start of
// the tenure. It checks only the head of each queue.
func (d *Driver) OldestPending() (age time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.config.Now()
	for _, m := range d.mu.orders.byOwner {
		for _, q := range m.queues {
			for _, l := range []*list.List{&q.started, &q.overflow, &q.waiting} {
				if e := l.Front(); e != nil {
					age = max(age, now.Sub(e.Value.(*pendingOrder).added))
				}
			}
		}
	}
	return age
}
