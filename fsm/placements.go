package fsm

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// hints is what the leader adds to a Place: [Command.Prefer] and [Command.Displaced].
type hints struct {
	prefer    placement.Incarnation
	displaced bool
}

func (m *Machine) applyPlace(b []byte, h hints, offer *Offer) (Result, error) {
	c, err := decodePlace(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	if c.On != 0 {
		return m.placePinned(&c), nil
	}
	if r, ok := m.placeOffered(&c, offer); ok {
		return r, nil
	}
	if c.Keep || c.IfKept {
		return m.placeKept(&c, h), nil
	}
	return m.place(&c, h), nil
}

func (m *Machine) place(c *Place, h hints) Result {
	r := m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		if e.Phase != placement.Absent {
			return e.Place(m.epoch(), false, nil)
		}
		if move, _ := m.edit.View().Move(c.Identity); c.Moving != "" && move.To != c.Moving {
			return e, placement.NotPlaced
		}
		if _, blocked := m.edit.View().Block(snapshot.Subject{Identity: c.Identity}); blocked {
			return e, placement.Blocked
		}
		p := m.plan(c.Identity.Kind)
		if p.settings.MinMembers != 0 && m.edit.View().AwaitsMembers(c.Identity.Kind) {
			return e, placement.TooFewMembers
		}
		return e.Place(m.epoch(), m.settlesOnPlace(p, c), func() placement.Choice {
			if choice, ok := m.moveTarget(c.Identity); ok {
				return choice
			}
			if choice, ok := m.chooseAfterCrash(p, c.Identity); ok {
				return choice
			}
			if m.mayPrefer(h.prefer, c.Identity) {
				return placement.Choice{Owner: h.prefer, Reason: placement.ReasonNextCandidate}
			}
			return m.choose(p, placement.Query{Identity: c.Identity, Near: c.Near, Displaced: h.displaced})
		})
	})
	if r.Verdict == placement.Done {
		m.edit.DropMove(c.Identity)
		m.endProbe(r.Owner, c.Identity.Kind)
	}
	return r
}

// mayPrefer reports whether id may be placed on the incarnation that [Command.Prefer] names.
func (m *Machine) mayPrefer(inc placement.Incarnation, id placement.Identity) bool {
	if inc == 0 || m.edit.View().Cluster.FeatureLevel < OfferLevel {
		return false
	}
	member := m.aliveMember(inc)
	return member != nil && member.Health(id.Kind) != placement.Unhealthy && m.isEligible(member, id)
}

func (m *Machine) applyConfirm(b []byte) (Result, error) {
	h, err := decodePlacementRef(b, 3, 4)
	if err != nil || h.identity.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	return m.transition(h.identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		next, verdict := e.Confirm(h.incarnation, h.epoch)
		if owner := m.edit.Incarnation(h.incarnation); verdict == placement.Done && owner.State.Barred() {
			return e, placement.Barred // a blocked member gains no settled placements
		}
		return next, verdict
	}), nil
}

func (m *Machine) applyFail(b []byte) (Result, error) {
	c, err := decodeFail(b)
	if err != nil || c.Identity.Validate() != nil || !m.failureAllowed(&c.Failure) {
		return Result{Verdict: placement.Invalid}, err
	}
	n := len(m.out.Changes)
	var before placement.Entry
	r := m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		before = e
		p := m.plan(c.Identity.Kind)
		ineligible := c.Failure.Code == placement.FailureRefused && !p.has(e.Owner)
		return e.Fail(c.Epoch, m.epoch(), int(p.settings.Attempts), ineligible, func(attempt uint8) placement.Choice {
			if e.Reason == placement.ReasonPinned {
				return placement.Choice{} // no other member has its state
			}
			return m.choose(p, placement.Query{Identity: c.Identity, Attempt: attempt, Failed: e.Owner})
		})
	})
	if len(m.out.Changes) > n {
		m.out.Changes[n].Failed = &c.Failure
	}
	if r.Verdict == placement.Done {
		m.endProbe(r.Owner, c.Identity.Kind)
	}
	if r.Verdict == placement.Done && r.Entry.Phase == placement.Absent { // the last candidate failed
		m.recordCrash(c.Identity, before, c.Failure)
	}
	return r, nil
}

func (m *Machine) applyRelease(b []byte) (Result, error) {
	c, err := decodeRelease(b)
	if err != nil || c.Identity.Validate() != nil || !m.failureAllowed(&c.Failure) {
		return Result{Verdict: placement.Invalid}, err
	}
	n := len(m.out.Changes)
	var before placement.Entry
	r := m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		before = e
		return e.Release(c.Incarnation, c.Epoch, m.out.Index)
	})
	if f := c.Failure; r.Verdict == placement.Done && f != (placement.Failure{}) {
		if len(m.out.Changes) > n {
			m.out.Changes[n].Failed = &f
		}
		m.recordCrash(c.Identity, before, f)
	} else if r.Verdict == placement.Done && before.Phase == placement.Settled {
		m.recordCleanStop(c.Identity)
	}
	return r, nil
}

func (m *Machine) applyEvict(b []byte) (Result, error) {
	h, err := decodePlacementRef(b, 0, 3)
	if err != nil || h.identity.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	r := m.transition(h.identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		return e.Evict(h.epoch)
	})
	if h.epoch != 0 && !r.Verdict.OK() && m.edit.View().Cluster.FeatureLevel >= OfferLevel {
		if _, kept := m.edit.View().Kept(h.identity); kept && !h.drain {
			r.Verdict = placement.EpochMismatch // other verdicts would mean that the identity is gone
		}
		return r, nil
	}
	if !h.drain && r.Verdict != placement.EpochMismatch {
		// Otherwise the completion of the move, or the leader, would place it again.
		moving, kept := m.edit.DropMove(h.identity), m.edit.DropKept(h.identity)
		m.retainResult = moving || kept
		if kept && r.Verdict == placement.NotPlaced {
			r.Verdict = placement.Done
		}
	}
	return r, nil
}

// transition applies step to the effective entry of id, and stores the result if the verdict is
// Done.
func (m *Machine) transition(id placement.Identity, step func(placement.Entry) (placement.Entry, placement.Verdict)) Result {
	before := m.edit.Seek(id)
	after, verdict := step(before)
	r := Result{Verdict: verdict, Entry: after}
	if after.Owner != 0 {
		r.Owner = m.edit.Incarnation(after.Owner)
	}
	if verdict != placement.Done {
		return r
	}
	c := Change{Type: PlacementChanged, Before: before, Entry: after, Member: r.Owner}
	if m.Observed && before.Phase == placement.Absent {
		if cut, owner := m.edit.Cut(); owner != nil {
			kept := cut // copy, so that cut escapes to the heap only on this path
			c.Cut, c.Former = &kept, owner
		}
	}
	m.edit.Put(after)
	if m.Observed {
		c.Identity = cloneIdentity(id)
		if before.Owner != 0 && before.Epoch != after.Epoch {
			c.Former = m.edit.Incarnation(before.Owner)
		}
		m.recordChange(c)
	}
	return r
}

// cloneIdentity copies an identity whose strings alias the log entry, in one allocation.
func cloneIdentity(id placement.Identity) placement.Identity {
	text := id.Kind + id.Key
	return placement.Identity{Kind: text[:len(id.Kind)], Key: text[len(id.Kind):]}
}

// choose calls the kind's strategy to choose an owner. q's strings may alias the log entry.
func (m *Machine) choose(p *plan, q placement.Query) placement.Choice {
	c := p.choose(m.prepareQuery(p, q))
	m.clearQuery()
	return c
}

// prepareQuery completes q and stores it in m.query, which all queries reuse.
func (m *Machine) prepareQuery(p *plan, q placement.Query) *placement.Query {
	q.Epoch, q.Load, q.KindLoad, q.KindCapacity = m.epoch(), m.query.Load, m.query.KindLoad, p.settings.MemberCapacity
	m.query = q
	return &m.query
}

// clearQuery drops m.query's references to the log entry.
func (m *Machine) clearQuery() {
	m.query = placement.Query{Load: m.query.Load, KindLoad: m.query.KindLoad}
}

func (m *Machine) load(member *placement.Member) uint32 {
	l := m.edit.View().MemberLoad(member.Incarnation)
	return l.Settled + l.Pending
}

// kindLoad returns the number of placements that member owns of the current query's kind.
func (m *Machine) kindLoad(member *placement.Member) uint32 {
	return m.edit.View().MemberKindLoad(member.Incarnation, m.query.Identity.Kind)
}
