package fsm

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func (m *Machine) applyOpenSession(b []byte) (Result, error) {
	c, err := decodeOpenSession(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	if m.edit.View().SessionCount() >= snapshot.SessionsMax {
		return Result{Verdict: placement.LimitReached}, nil
	}
	c.Session.ID, c.Session.Caller = placement.SessionID(m.epoch()), m.caller.name
	m.edit.OpenSession(c.Session)
	m.recordChange(Change{Type: SessionOpened, Session: c.Session.ID})
	return Result{Verdict: placement.Done, Session: c.Session.ID}, nil
}

// applyEndSession ends a session. how is the way in which its held locks are lost, or LockKept if
// it released them.
//
// It removes at most snapshot.SessionClaimsMax claims. It may grant more, but each of those was
// queued by its own command and is granted once, so the amortized work per command is bounded.
func (m *Machine) applyEndSession(b []byte, how placement.LockLoss) (Result, error) {
	id, err := decodeSession(b)
	if err != nil {
		return Result{}, err
	}
	v := m.edit.View()
	s, open := v.Session(id)
	if !open {
		return Result{Verdict: placement.SessionGone}, nil
	}
	names := make([]string, 0, v.SessionClaimCount(id))
	for name := range v.SessionLocks(id) {
		names = append(names, name)
	}
	for _, name := range names {
		c, held, _ := v.ClaimOf(id, name)
		if how == placement.LockKept || !held {
			m.removeClaim(name, c, LockReleased)
		} else {
			m.loseClaim(name, c, how, s.TTL)
		}
	}
	m.edit.CloseSession(id)
	m.recordChange(Change{Type: SessionEnded, Session: id})
	return Result{Verdict: placement.Done}, nil
}
