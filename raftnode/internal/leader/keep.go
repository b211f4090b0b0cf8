package leader

import (
	"context"
	"maps"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/internal/leader/starter"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// keepScan is how many kept identities one step checks. That takes about a millisecond, and a
// full table takes eight steps.
const keepScan = snapshot.KeptMax / 8

// keeper decides which kept identities to place again. It compares the view with what should be,
// instead of following changes, so the reason why an identity has no owner does not matter, and a
// new tenure needs nothing from the previous one.
type keeper struct {
	task serialTask // only its current step uses the other fields

	starter *starter.Starter
	cursor  string                            // the last identity that was checked; empty at the start of a pass
	notices map[placement.Identity]keepNotice // the owners that were told that their placement is kept
}

func newKeeper(c *Config, outages *outageDetector) *keeper {
	return &keeper{
		starter: starter.New(starter.Config{Wanted: isKept, Outage: outages.waits, ConfirmTimeout: c.confirmTimeout}),
		notices: map[placement.Identity]keepNotice{},
	}
}

func isKept(v *snapshot.View, id placement.Identity) bool {
	_, kept := v.Kept(id)
	return kept
}

// keepNotice records that an owner was notified, on one session, that its placement is kept.
type keepNotice struct {
	session *orders.Session
	epoch   placement.Epoch
}

// keepStep checks the next kept identities, and places those that have no owner. Its commands are
// in the batcher's lowest class, and only one step's are in flight.
func (d *Driver) keepStep(ctx context.Context) {
	absent, older := d.keeper.step(d.group.View(), d.config.Now())
	d.notifyKept(older)
	if len(absent) > 0 {
		// A later step retries any placement that is rejected or has an unknown outcome.
		proposeEach(ctx, d.Offers, absent, func(id placement.Identity) fsm.Body { return &fsm.Place{Identity: id, IfKept: true} })
	}
}

// step continues the pass over the kept identities. It returns those to place now, and those whose
// placement is older than their record.
func (k *keeper) step(v *snapshot.View, now lease.Instant) (place, older []placement.Identity) {
	k.starter.Observe(v, now)
	var last placement.Identity
	checked, cursor := 0, ""
	for kept := range v.KeptAfter(k.cursor) {
		if checked == keepScan {
			cursor = last.String()
			break
		}
		id := kept.Identity
		checked, last = checked+1, id
		switch e, _ := v.Lookup(id); {
		case e.Owner != 0 && e.Epoch < kept.Epoch:
			older = append(older, id)
		case e.Phase == placement.Absent:
			k.starter.Enqueue(v, id, now)
		}
	}
	place = k.starter.Begin(v, now)
	k.cursor = cursor
	if cursor == "" {
		k.starter.Prune(v, now)
		maps.DeleteFunc(k.notices, func(id placement.Identity, n keepNotice) bool {
			e, _ := v.Lookup(id)
			return e.Epoch != n.epoch
		})
	}
	return place, older
}

// notifyKept repeats the activation order of placements that became kept after they were made, once
// per session. The owner learns from it that they are kept, and starts any that it has not
// activated because its kind settles on placement.
func (d *Driver) notifyKept(ids []placement.Identity) {
	k := d.keeper
	for _, id := range ids {
		d.mu.Lock()
		// Under the lock, so that this order never follows the stop order of the same placement.
		e, _ := d.group.View().Lookup(id)
		n := keepNotice{d.mu.sessions[e.Owner], e.Epoch}
		if n.session != nil && !e.Draining && k.notices[id] != n {
			k.notices[id] = n
			n.session.Send(orders.Order{Identity: id, Epoch: e.Epoch})
		}
		d.mu.Unlock()
	}
}
