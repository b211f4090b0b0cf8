package leader

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// This file finds identities whose activation kills its process. docs/failures.md has the rules.
//
// The evidence is the moment at which a member's stream broke. Only the leader sees that, so it
// also keeps the suspects. An ordinary death then costs no write and no feature level.

const (
	// suspectAge is for how long after it settled an activation is suspected if its process dies.
	suspectAge = 5 * time.Second
	// recentMax is how many of its latest activations are remembered for each member.
	recentMax = 256
	// promptAge is the age up to which an activation that dies is also blamed for the death of the
	// identity's previous owner. A caller that retries a fatal request looks like this.
	promptAge = 500 * time.Millisecond
	// ageTolerance, plus a quarter, is how much two ages may differ and still count as the same.
	ageTolerance = 200 * time.Millisecond
	// deathsAlone and deathsBlocked are the numbers of deaths after which a suspect is activated
	// alone, and blocked.
	deathsAlone, deathsBlocked = 2, 3
	// crowdMin is the number of suspects with a second death from which they are not worth the time
	// of separate trials, until there is a third. A member killed during a recovery leaves that many.
	crowdMin = 32
	// deathBlockMin and deathBlockMax bound the block, which doubles with each further death.
	deathBlockMin, deathBlockMax = 10 * time.Minute, 24 * time.Hour
	// suspectRetention is how long a suspect is retained after its last death or its block.
	suspectRetention = 10 * time.Minute
	// suspectsMax is the maximum number of suspects. No more are added while there are that many.
	suspectsMax = 1 << 16
	// deathViewsMax and deathViewRetention bound the old views that the leader keeps in memory.
	deathViewsMax, deathViewRetention = 2, 2 * time.Minute
)

// starting is the age of an activation that has not been confirmed.
const starting time.Duration = -1

// suspect is an identity whose latest activations ended with the death of their process.
type suspect struct {
	deaths int
	// These describe the last of those activations. age is the time from settling to the death.
	member placement.MemberID
	epoch  placement.Epoch
	age    time.Duration
	crowd  bool // at least crowdMin suspects had their second death then

	expires lease.Instant
}

// tolerance returns how much the age at another death may differ from s.age.
func (s *suspect) tolerance() time.Duration { return ageTolerance + s.age/4 }

// repeats reports whether a death at the given age looks like the last one.
func (s *suspect) repeats(age time.Duration) bool {
	return s.deaths > 0 && (age == starting) == (s.age == starting) && (age-s.age).Abs() <= s.tolerance()
}

// recentActivation is a placement and the time at which it settled.
type recentActivation struct {
	id      placement.Identity
	epoch   placement.Epoch
	settled lease.Instant
}

// recentActivations is a ring of a member's latest activations.
type recentActivations struct {
	list []recentActivation
	next uint8 // where a full ring is overwritten; it wraps at recentMax
}

func (r *recentActivations) add(a recentActivation) {
	if len(r.list) < recentMax {
		r.list = append(r.list, a)
		return
	}
	r.list[r.next] = a
	r.next++
}

// witness is an activation that was starting or young when its member's stream broke.
type witness struct {
	epoch  placement.Epoch
	age    time.Duration
	before suspect // zero if the identity was not suspected
}

// disconnection is a broken stream that its member has not replaced.
type disconnection struct {
	witnesses map[placement.Identity]witness
	dead      bool // it has been counted as a death
}

// deathView shows what an incarnation owned when it died. Copying that could take seconds.
type deathView struct {
	member placement.Incarnation
	view   *snapshot.View
	at     lease.Instant
}

// deathTracker holds the suspects and the evidence. The driver's mutex guards it.
type deathTracker struct {
	disconnected map[placement.Incarnation]*disconnection
	suspects     map[placement.Identity]suspect
	views        []deathView // oldest first
	verdicts     []deathVerdict
	nextSweep    lease.Instant
}

// deathVerdict is the conclusion from one death, until it is logged and proposed.
type deathVerdict struct {
	member   placement.MemberID
	suspects []placement.Identity
	block    *fsm.Block // nil if no single identity is to blame
}

func newDeathTracker() deathTracker {
	return deathTracker{disconnected: map[placement.Incarnation]*disconnection{}, suspects: map[placement.Identity]suspect{}}
}

// observeSuspectsLocked records a new activation, and clears a suspect that its owner has released.
func (d *Driver) observeSuspectsLocked(c *fsm.Change, now lease.Instant) {
	if e := &c.Entry; e.Phase == placement.Settled && c.Before.Phase != placement.Settled {
		if s := d.mu.sessions[e.Owner]; s != nil {
			s.recent.add(recentActivation{c.Identity, e.Epoch, now})
		}
	}
	if len(d.deaths.suspects) == 0 {
		return
	}
	if c.Cause == fsm.CauseRelease && c.Before.Phase == placement.Settled {
		delete(d.deaths.suspects, c.Identity)
	}
	if s, ok := d.deaths.suspects[c.Identity]; ok && c.Entry.Phase == placement.Settled && !c.Entry.Draining {
		s.expires = now.Add(suspectAge) // a death by then restores it from its witness
		d.deaths.suspects[c.Identity] = s
	}
	d.observeTrialLocked(c, now)
}

// disconnectedLocked records what a member was starting, or had just started, when its stream broke.
// Orders that follow cannot have reached it.
func (d *Driver) disconnectedLocked(s *Session) {
	v, now := d.group.View(), d.config.Now()
	if m := v.Incarnation(s.Incarnation); m == nil || !m.State.Alive() {
		return
	}
	witnesses := map[placement.Identity]witness{}
	add := func(a recentActivation) {
		if e, _ := v.Lookup(a.id); e.Epoch == a.epoch && now.Sub(a.settled) <= suspectAge {
			witnesses[a.id] = witness{a.epoch, now.Sub(a.settled), d.deaths.suspects[a.id]}
		}
	}
	for _, a := range s.recent.list {
		add(a)
	}
	if q := d.trials[s.Incarnation]; q != nil && q.current.settled != 0 {
		add(q.current) // a busy member's ring may have dropped it
	}
	for o := range d.mu.orders.of(s.Incarnation) {
		if o.Stop {
			continue
		}
		w := witness{o.Epoch, starting, d.deaths.suspects[o.Identity]}
		if e, _ := v.Lookup(o.Identity); e.Phase == placement.Settled {
			w.age = 0 // the driver has yet to see the confirmation
		}
		witnesses[o.Identity] = w
	}
	d.deaths.disconnected[s.Incarnation] = &disconnection{witnesses: witnesses}
}

// abandonsLocked reports whether the owner of an overdue order received it and then died. Such an
// order must not go to the next candidate, which it might kill as well.
func (d *Driver) abandonsLocked(o *pendingOrder, now lease.Instant) bool {
	x := d.deaths.disconnected[o.owner]
	if x == nil || x.witnesses[o.Identity].epoch != o.Epoch {
		return false
	}
	d.diedLocked(o.owner, now)
	return true
}

// diedLocked counts a death for the witnesses of an incarnation, if its stream is broken.
func (d *Driver) diedLocked(inc placement.Incarnation, now lease.Instant) {
	t, v := &d.deaths, d.group.View()
	x, m := t.disconnected[inc], v.Incarnation(inc)
	if x == nil || x.dead || m == nil {
		return
	}
	x.dead = true
	verdict := deathVerdict{member: m.ID}
	var repeated, culprits []placement.Identity
	for id, w := range x.witnesses {
		if _, known := t.suspects[id]; !known && len(t.suspects) >= suspectsMax {
			continue
		}
		s := suspect{deaths: 1, member: m.ID, epoch: w.epoch, age: w.age, expires: now.Add(suspectRetention)}
		if w.before.repeats(w.age) {
			s.deaths = w.before.deaths + 1
		} else if w.age <= promptAge && t.lostOwner(id) {
			s.deaths = 2
		}
		t.suspects[id], verdict.suspects = s, append(verdict.suspects, id)
		if s.deaths >= deathsBlocked {
			culprits = append(culprits, id)
		} else if s.deaths == deathsAlone && s.age != starting {
			repeated = append(repeated, id)
		}
	}
	for _, id := range repeated {
		s := t.suspects[id]
		s.crowd = len(repeated) >= crowdMin
		t.suspects[id] = s
	}
	if len(culprits) == 1 {
		verdict.block = t.convict(culprits[0])
	}
	if len(verdict.suspects) > 0 {
		t.verdicts = append(t.verdicts, verdict)
	}
	if t.views = append(t.views, deathView{inc, v, now}); len(t.views) > deathViewsMax {
		t.views = slices.Delete(t.views, 0, 1)
	}
}

// lostOwner reports whether id was settled on one of the members that died last.
func (t *deathTracker) lostOwner(id placement.Identity) bool {
	return slices.ContainsFunc(t.views, func(x deathView) bool {
		e, _ := x.view.Lookup(id)
		return e.Owner == x.member && e.Phase == placement.Settled
	})
}

// convict returns the block for a suspect, and retains the suspect beyond it.
func (t *deathTracker) convict(id placement.Identity) *fsm.Block {
	s := t.suspects[id]
	lasts := min(deathBlockMin<<min(s.deaths-deathsBlocked, 8), deathBlockMax)
	s.expires = s.expires.Add(lasts)
	t.suspects[id] = s
	when := "while activating it"
	if s.age != starting {
		when = fmt.Sprintf("%v after activating it", s.age.Round(time.Millisecond))
	}
	return &fsm.Block{
		Subject: snapshot.Subject{Identity: id}, By: fsm.BlockedByCrashes, Lasts: uint64(lasts.Milliseconds()),
		Reason: fmt.Sprintf("%d of its owners died in a row; the last was %s, %s", s.deaths, s.member, when),
	}
}

// proposeVerdicts logs the new verdicts and proposes their blocks. Call it before the placements of
// the dead members end. If a block fails, the next death adds it.
func (d *Driver) proposeVerdicts(ctx context.Context) {
	d.mu.Lock()
	verdicts := d.deaths.verdicts
	d.deaths.verdicts = nil
	d.mu.Unlock()
	for _, x := range verdicts {
		slices.SortFunc(x.suspects, placement.Identity.Compare)
		d.config.Logger.Warn("member died with new activations, which are suspected", "member", string(x.member),
			"suspects", len(x.suspects), "first", fmt.Sprint(x.suspects[:min(len(x.suspects), 8)]))
		if x.block == nil {
			continue
		}
		if _, blocked := d.group.View().Block(x.block.Subject); blocked {
			continue // an operator's block must not be shortened
		}
		out, err := proposeEach(ctx, d.group, []fsm.Body{x.block}, func(b fsm.Body) fsm.Body { return b })
		if err == nil && out[0].Err == nil && out[0].Result.Verdict.OK() {
			d.config.Logger.Warn("identity blocked", "identity", x.block.Identity.String(), "reason", x.block.Reason)
		}
	}
}

// sweepSuspects discards expired suspects and views, about once per second.
func (d *Driver) sweepSuspects(now lease.Instant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := &d.deaths
	if now < t.nextSweep {
		return
	}
	t.nextSweep = now.Add(time.Second)
	maps.DeleteFunc(t.suspects, func(_ placement.Identity, s suspect) bool { return now > s.expires })
	t.views = slices.DeleteFunc(t.views, func(x deathView) bool { return now.Sub(x.at) > deathViewRetention })
}

// DiedWith returns the member that died while it was starting id, or soon afterwards, under the
// given epoch or a later one. It returns "" if id is not suspected of such a death.
func (d *Driver) DiedWith(id placement.Identity, epoch placement.Epoch) placement.MemberID {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.deaths.suspects[id]; s.epoch >= epoch {
		return s.member
	}
	return ""
}

// Suspects returns the number of suspected identities.
func (d *Driver) Suspects() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.deaths.suspects)
}
