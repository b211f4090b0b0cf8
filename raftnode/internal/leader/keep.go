package leader

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// keepScan is how many kept identities one step checks. That takes about a millisecond, and a
	// full table takes eight steps.
	keepScan = snapshot.KeptMax / 8
	// keepStepMax is how many identities one step places.
	keepStepMax = 1024
	// keepDelayMin and keepDelayMax bound the time between two placements of one identity. It
	// doubles while the identity keeps ending, which the crash backoff does not cover if it ends
	// without an error or is refused.
	keepDelayMin, keepDelayMax = 250 * time.Millisecond, 10 * time.Second
	// keepDelayReset is how long after its last placement an identity's delay is reset.
	keepDelayReset = 2 * keepDelayMax
)

// keeper decides which kept identities to place again. It compares the view with what should be,
// instead of following changes, so the reason why an identity has no owner does not matter, and a
// new tenure needs nothing from the previous one.
type keeper struct {
	task serialTask // only its current step uses the other fields

	config   *Config
	outages  *outageDetector
	cursor   string                             // the last identity that was checked; empty at the start of a pass
	attempts map[placement.Identity]keepAttempt // the latest attempts to place each identity
	starting []placement.Identity               // placed by the keeper, and not known to have settled or failed
	windows  map[keepLane]*keepWindow           // how many identities may be starting at once
	notices  map[placement.Identity]keepNotice  // the owners that were told that their placement is kept
}

func newKeeper(c *Config, outages *outageDetector) *keeper {
	return &keeper{config: c, outages: outages, attempts: map[placement.Identity]keepAttempt{}, windows: map[keepLane]*keepWindow{}, notices: map[placement.Identity]keepNotice{}}
}

// keepLane names a window. Identities whose last start failed have their own, so that those that
// always fail do not hold up the others.
type keepLane struct {
	kind   string
	failed bool
}

// keepAttempt is the last time that the keeper placed an identity, and the delay until the next.
type keepAttempt struct {
	at     lease.Instant
	delay  time.Duration
	failed bool // the last placement that has ended did not settle
	alone  bool // its window had the minimum size when it was placed
	active bool // it is waiting in a window, or starting
}

// keepNotice records that an owner was notified, on one session, that its placement is kept.
type keepNotice struct {
	session *Session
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
	k.finishStarts(v, now)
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
			k.enqueue(v, id, now)
		}
	}
	place = k.begin(v, now)
	k.cursor = cursor
	if cursor == "" {
		k.endPass(v, now)
	}
	return place, older
}

// finishStarts passes the outcome of the keeper's placements to their windows.
func (k *keeper) finishStarts(v *snapshot.View, now lease.Instant) {
	k.starting = slices.DeleteFunc(k.starting, func(id placement.Identity) bool {
		e, _ := v.Lookup(id)
		if e.Phase == placement.Pending {
			return false
		}
		a, settled := k.attempts[id], e.Phase == placement.Settled
		k.windows[keepLane{id.Kind, a.failed}].finish(settled, a.alone, now.Sub(a.at), k.config.confirmTimeout(v, id.Kind))
		a.failed, a.active = !settled, false
		k.attempts[id] = a
		return true
	})
}

// enqueue adds an identity without an owner to its window, unless it is there or has to wait.
func (k *keeper) enqueue(v *snapshot.View, id placement.Identity, now lease.Instant) {
	a := k.attempts[id]
	if a.active || now < a.at.Add(a.delay) || isBlocked(v, id) {
		return
	}
	lane := keepLane{id.Kind, a.failed}
	if k.windows[lane] == nil {
		k.windows[lane] = &keepWindow{size: keepWindowStart}
	}
	a.active = true
	k.attempts[id], k.windows[lane].waiting = a, append(k.windows[lane].waiting, id)
}

// begin returns as many waiting identities as the members and the windows have room for, and records
// their attempts.
func (k *keeper) begin(v *snapshot.View, now lease.Instant) (place []placement.Identity) {
	for lane, w := range k.windows {
		if len(w.waiting) == 0 {
			continue
		}
		for room := k.quota(v, lane.kind); room > 0 && len(w.waiting) > 0 && w.starting < w.size && len(place) < keepStepMax; {
			id := w.waiting[0]
			w.waiting = w.waiting[1:]
			a := k.attempts[id]
			_, kept := v.Kept(id)
			if e, _ := v.Lookup(id); kept && e.Phase == placement.Absent && !isBlocked(v, id) {
				a.at, a.delay = now, min(max(2*a.delay, keepDelayMin), keepDelayMax)
				a.alone = w.size == keepWindowMin
				room, w.starting, place = room-1, w.starting+1, append(place, id)
			} else {
				a.active = false
			}
			k.attempts[id] = a
		}
	}
	k.starting = append(k.starting, place...)
	return place
}

func isBlocked(v *snapshot.View, id placement.Identity) bool {
	_, blocked := v.Block(snapshot.Subject{Identity: id})
	return blocked
}

// quota returns how many identities of a kind one step may place. It is zero while no member
// can take one, so waiting for a member writes nothing to the log.
func (k *keeper) quota(v *snapshot.View, kind string) (n int) {
	if _, outage := k.outages.waits(kind); outage || v.AwaitsMembers(kind) {
		return 0
	}
	_, room := v.WithRoom(kind)
	for _, r := range room {
		n += int(min(r, keepStepMax))
	}
	return n
}

// endPass discards what the keeper no longer needs. It retains the attempts of identities that are
// starting or still failing.
func (k *keeper) endPass(v *snapshot.View, now lease.Instant) {
	maps.DeleteFunc(k.windows, func(_ keepLane, w *keepWindow) bool { return w.starting+len(w.waiting) == 0 })
	maps.DeleteFunc(k.attempts, func(id placement.Identity, a keepAttempt) bool {
		if a.active || now < a.at.Add(keepDelayReset) {
			return false
		}
		e, _ := v.Lookup(id)
		_, kept := v.Kept(id)
		return e.Phase == placement.Settled || !kept || !a.failed
	})
	maps.DeleteFunc(k.notices, func(id placement.Identity, n keepNotice) bool {
		e, _ := v.Lookup(id)
		return e.Epoch != n.epoch
	})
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
			n.session.add(Order{Identity: id, Epoch: e.Epoch})
		}
		d.mu.Unlock()
	}
}
