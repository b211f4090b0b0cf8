package leader

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/snapshot"
)

// offerOrders keeps the orders of offers in the driver's order book. They therefore count in their
// member's queue, are resent on a new stream, and are suspected if the member dies.
type offerOrders struct{ driver *Driver }

// Send orders the activations, except those of suspects, which may have to wait, and those whose
// owner is not connected.
func (x offerOrders) Send(orders []offer.Order) (unsent []offer.Order) {
	d := x.driver
	now := d.config.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, o := range orders {
		s := d.mu.sessions[o.Owner]
		if s == nil || d.mu.faults.deaths.DiedWith(o.Identity, 0) != "" {
			unsent = append(unsent, o)
			continue
		}
		d.mu.orders.remove(o.Identity, now) // the driver may not have seen its previous placement end
		delete(d.mu.failures, o.Identity)
		order := Order{Identity: o.Identity, Epoch: o.Epoch}
		d.mu.orders.add(o.Owner, order, now).offered = true
		s.add(order)
	}
	return unsent
}

// Withdraw implements [offer.Orders].
func (x offerOrders) Withdraw(o offer.Order, stop bool) {
	d := x.driver
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.mu.orders.byID[o.Identity]; old != nil && old.Epoch == o.Epoch {
		d.mu.orders.remove(o.Identity, d.config.Now())
	}
	if stop {
		d.cancelActivationLocked(o.Identity, o.Owner, o.Epoch)
	}
}

// isNewer reports whether an offer's order is newer than v, so that its commit is still to be seen.
func (x offerOrders) isNewer(o *pendingOrder, v *snapshot.View) bool {
	if e, _ := v.Lookup(o.Identity); e.Epoch >= o.Epoch {
		return false
	}
	if x.driver.Offers.Has(o.offer()) {
		return true
	}
	e, _ := x.driver.group.View().Lookup(o.Identity)
	return e.Epoch == o.Epoch
}

func (o *pendingOrder) offer() offer.Order {
	return offer.Order{Identity: o.Identity, Owner: o.owner, Epoch: o.Epoch}
}

// keepOffered reports whether a change of id to the given epoch leaves the order of an offer in
// place. That holds for the offer's own commit, which makes the order an ordinary one, and for the
// changes before the offer, which the driver may handle late.
func (b *orderBook) keepOffered(id placement.Identity, epoch placement.Epoch) bool {
	o := b.byID[id]
	if o == nil || !o.offered || epoch > o.Epoch {
		return false
	}
	o.offered = epoch != o.Epoch
	return true
}
