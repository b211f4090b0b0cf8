package snapshot

import (
	"fmt"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot/internal/snapshotpb"
)

// This file encodes and decodes sessions and locks.

func (v *View) encodeSessions(f *frameWriter) error {
	var m snapshotpb.Sessions
	left := v.SessionCount()
	for s := range v.Sessions(0) {
		left--
		m.Sessions = append(m.Sessions, &snapshotpb.Session{
			Id:     uint64(s.ID),
			TtlNs:  uint64(s.TTL),
			Holder: s.Holder,
			Owner:  s.Owner,
			Caller: s.Caller,
		})
		if len(m.Sessions) == recordsPerFrame || left == 0 {
			if err := f.message(frameSessions, &m); err != nil {
				return err
			}
			m.Sessions = nil
		}
	}
	return nil
}

// claimsPerFrame is the number of claims after which a frame of locks is flushed. A lock is never
// split, so a frame can hold up to LockClaimsMax more.
const claimsPerFrame = 4096

func (v *View) encodeLocks(f *frameWriter) error {
	var m snapshotpb.Locks
	left, claims := v.LockCount(), 0
	for l := range v.Locks("") {
		left--
		m.Locks = append(m.Locks, lockMessage(l))
		if claims += l.record.claims.count; claims < claimsPerFrame && left > 0 {
			continue
		}
		if err := f.message(frameLocks, &m); err != nil {
			return err
		}
		m.Locks, claims = nil, 0
	}
	return nil
}

func lockMessage(l Lock) *snapshotpb.Lock {
	out := &snapshotpb.Lock{Name: l.Name, Permits: l.record.permits, Granted: uint64(l.record.granted)}
	for c := range l.Claims() {
		out.Claims = append(out.Claims, &snapshotpb.Claim{
			Token: uint64(c.Token), Session: uint64(c.Session), Mode: uint32(c.Mode),
			DelayNs: uint64(c.Delay), PatienceNs: uint64(c.Patience),
			Lost: uint32(c.Lost),
		})
	}
	return out
}

func (d *decoder) decodeSessions(payload []byte) error {
	var m snapshotpb.Sessions
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Sessions {
		s := placement.Session{
			ID:     placement.SessionID(p.GetId()),
			TTL:    durationOf(p.GetTtlNs()),
			Holder: p.GetHolder(),
			Owner:  p.GetOwner(),
			Caller: p.GetCaller(),
		}
		if err := s.Validate(); err != nil {
			return d.f.corrupt("invalid session", err)
		}
		if s.ID <= d.session || d.e.v.SessionCount() == SessionsMax {
			return d.f.corrupt("sessions are out of order, or too many", nil)
		}
		if uint64(s.TTL) > d.e.v.Cluster.MaxSessionTTL {
			return d.f.corrupt("session TTL exceeds the recorded maximum", nil)
		}
		d.session = s.ID
		d.e.OpenSession(s)
	}
	return nil
}

// durationOf converts nanoseconds to a Duration. It saturates, so that an oversized value still
// fails validation.
func durationOf(ns uint64) time.Duration { return time.Duration(min(ns, 1<<63-1)) }

func (d *decoder) decodeLocks(payload []byte) error {
	var m snapshotpb.Locks
	if err := d.message(payload, &m); err != nil {
		return err
	}
	for _, p := range m.Locks {
		if err := placement.ValidateLockName(p.GetName()); err != nil {
			return d.f.corrupt("invalid lock name", err)
		}
		if p.GetName() <= d.lock || len(p.GetClaims()) == 0 || len(p.GetClaims()) > LockClaimsMax {
			return d.f.corrupt("locks are out of order, or a lock has no claims or too many", nil)
		}
		d.lock = p.GetName()
		if what := d.claims(p); what != "" {
			return d.f.corrupt(fmt.Sprintf("lock %q: %s", p.GetName(), what), nil)
		}
	}
	return nil
}

// claims decodes the claims of one lock. It returns a description of the problem, or "".
func (d *decoder) claims(p *snapshotpb.Lock) string {
	e, name := d.e, p.GetName()
	use, last := placement.LockUse{Permits: p.GetPermits()}, placement.Epoch(0)
	for _, pc := range p.GetClaims() {
		c := placement.Claim{
			Token:    placement.Epoch(pc.GetToken()),
			Session:  placement.SessionID(pc.GetSession()),
			Mode:     placement.LockMode(min(pc.GetMode(), 255)),
			Delay:    durationOf(pc.GetDelayNs()),
			Patience: durationOf(pc.GetPatienceNs()),
			Lost:     placement.LockLoss(min(pc.GetLost(), 255)),
		}
		held := pc.GetToken() <= p.GetGranted()
		if c.Token <= last || !use.Fits(c.Mode, p.GetPermits()) {
			return "claims are out of order or incompatible"
		}
		if what := d.claim(name, &c, p.GetPermits(), held); what != "" {
			return what
		}
		if last == 0 {
			use.Mode = c.Mode
		}
		switch {
		case !held:
			use.Waiting++
		case use.Admits(c.Mode):
			use.Held++
		default:
			return "holders exclude each other"
		}
		last = c.Token
		e.addClaim(name, p.GetPermits(), c, false)
	}
	e.setGranted(name, placement.Epoch(p.GetGranted()), use.Held)
	l, _ := e.v.Lock(name)
	if next, ok := l.Next(); ok && use.Admits(next.Mode) {
		return "a waiting claim should have been granted"
	}
	return ""
}

// claim validates one claim. It returns a description of the problem, or "".
func (d *decoder) claim(name string, c *placement.Claim, permits uint32, held bool) string {
	v := &d.e.v
	if err := c.Validate(permits); err != nil {
		return "invalid claim: " + err.Error()
	}
	lostWaiter := c.Lost != placement.LockKept && !held
	if c.Lost > placement.LockBroken || lostWaiter || c.Session == 0 || v.ClaimCount() == ClaimsMax {
		return "inconsistent claim, or too many claims"
	}
	if _, open := v.Session(c.Session); !open {
		if c.Lost == placement.LockKept {
			return "claim belongs to a session that is not open"
		}
		return ""
	}
	if _, _, twice := v.ClaimOf(c.Session, name); twice || v.SessionClaimCount(c.Session) == SessionClaimsMax {
		return "a session has two claims on the lock, or too many in total"
	}
	return ""
}
