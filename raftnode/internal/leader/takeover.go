package leader

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/offer"
	"github.com/berth/berth/raftnode/lease"
)

// Takeovers expires stopped incarnations without waiting for their leases. The driver's mutex
// guards its fields.
type Takeovers struct {
	driver *Driver
	brake  lease.Brake
	lost   map[placement.Incarnation]*lostStream
}

// lostStream describes an incarnation that is or was without a stream.
type lostStream struct {
	since   lease.Instant
	commits int  // of its open offers, in flight
	dead    bool // it is expiring, and the brake has recorded that
}

// Declarer is the source of a declaration.
type Declarer int

const (
	// Successor is a later incarnation of the same member. The brake does not apply, because the
	// member is up again.
	Successor Declarer = iota
	// Observer is any other caller.
	Observer
)

// ExpireStopped expires an incarnation on the next clock tick. The caller vouches that nothing acts
// for it any longer. If the result is not empty, ExpireStopped has done nothing, and the result says
// what the caller must wait for.
func (t *Takeovers) ExpireStopped(inc placement.Incarnation, by Declarer) (waitsFor string) {
	d := t.driver
	d.mu.Lock()
	defer d.mu.Unlock()
	m, now := d.group.View().Incarnation(inc), d.config.Now()
	if m == nil || !m.State.Alive() {
		return ""
	}
	switch s := t.streamLocked(inc); {
	case s.dead:
	case d.mu.sessions[inc] != nil: // T5: that contradicts the caller
		return "the incarnation's stream to close"
	case s.commits > 0:
		return "the incarnation's latest placements to commit"
	case by == Observer && t.brake.Delays(m, s.since, now):
		return "a delay to pass, because another member has just died"
	}
	// The view can be ahead of the driver, and Surrender ignores an incarnation that the table lacks.
	d.mu.members.Joined(inc, now)
	d.mu.members.Surrender(inc)
	t.recordDeathLocked(inc, now)
	return ""
}

func (t *Takeovers) streamLocked(inc placement.Incarnation) *lostStream {
	if t.lost[inc] == nil {
		t.lost[inc] = &lostStream{since: t.driver.startedAt}
	}
	return t.lost[inc]
}

// streamBrokeLocked records the time, and commits the member's open offers. That must happen before
// the member ends, or they would go straight to the next one.
func (t *Takeovers) streamBrokeLocked(inc placement.Incarnation, offers []offer.Order) {
	d, s := t.driver, t.streamLocked(inc)
	s.since = d.config.Now()
	if len(offers) == 0 {
		return
	}
	s.commits++
	go func() {
		d.Offers.CommitPending(offers)
		d.mu.Lock()
		defer d.mu.Unlock()
		s.commits--
	}()
}

// recordDeathLocked tells the brake about an expiring incarnation, unless an operator has ended it.
func (t *Takeovers) recordDeathLocked(inc placement.Incarnation, now lease.Instant) {
	m, s := t.driver.group.View().Incarnation(inc), t.streamLocked(inc)
	_, byOperator := t.driver.mu.ended[inc]
	if m != nil && !s.dead && !byOperator {
		s.dead = true
		t.brake.RecordDeath(m, now)
	}
}
