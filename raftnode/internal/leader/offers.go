package leader

import (
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/snapshot"
)

// offerOrders keeps the orders of offers in the driver's order tracker. They therefore count in their
// member's queue, are resent on a new stream, and are suspected if the member dies.
type offerOrders struct{ driver *Driver }

// Send orders the activations, except those of suspects, which may have to wait, and those whose
// owner is not connected.
func (x offerOrders) Send(offers []offer.Order) (unsent []offer.Order) {
	d := x.driver
	now := d.config.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, o := range offers {
		s := d.mu.sessions[o.Owner]
		if s == nil || d.mu.faults.deaths.DiedWith(o.Identity, 0) != "" {
			unsent = append(unsent, o)
			continue
		}
		d.mu.orders.Remove(o.Identity, now) // the driver may not have seen its previous placement end
		delete(d.mu.failures, o.Identity)
		order := orders.Order{Identity: o.Identity, Epoch: o.Epoch}
		d.mu.orders.Add(o.Owner, order, now).Offered = true
		s.Send(order)
	}
	return unsent
}

// Withdraw implements [offer.Orders].
func (x offerOrders) Withdraw(o offer.Order, stop bool) {
	d := x.driver
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.mu.orders.Get(o.Identity); old != nil && old.Epoch == o.Epoch {
		d.mu.orders.Remove(o.Identity, d.config.Now())
	}
	if stop {
		d.cancelActivationLocked(o.Identity, o.Owner, o.Epoch)
	}
}

// isNewer reports whether an offer's order is newer than v, so that its commit is still to be seen.
func (x offerOrders) isNewer(o *orders.Pending, v *snapshot.View) bool {
	if e, _ := v.Lookup(o.Identity); e.Epoch >= o.Epoch {
		return false
	}
	if x.driver.Offers.Has(offerOf(o)) {
		return true
	}
	e, _ := x.driver.group.View().Lookup(o.Identity)
	return e.Epoch == o.Epoch
}

func offerOf(o *orders.Pending) offer.Order {
	return offer.Order{Identity: o.Identity, Owner: o.Owner, Epoch: o.Epoch}
}
