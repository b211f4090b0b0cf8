package fsm

import (
	"strings"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func (m *Machine) applyAcquireLock(b []byte) (Result, error) {
	c, err := decodeAcquireLock(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	v := m.edit.View()
	if _, open := v.Session(c.Session); !open {
		return Result{Verdict: placement.SessionGone}, nil
	}
	lock, _ := v.Lock(c.Name)
	if claim, held, ok := v.ClaimOn(c.Session, lock); ok {
		return existingClaimResult(&c, lock, claim, held), nil
	}
	immediate := lock.Use.AdmitsAtOnce(c.Mode)
	switch {
	case !lock.Use.Fits(c.Mode, c.Permits):
		return Result{Verdict: placement.LockMismatch}, nil
	case !immediate && !c.Wait:
		return Result{Verdict: placement.LockHeld}, nil
	case v.ClaimCount() >= snapshot.ClaimsMax, lock.Use.Held+lock.Use.Waiting >= snapshot.LockClaimsMax,
		v.SessionClaimCount(c.Session) >= snapshot.SessionClaimsMax:
		return Result{Verdict: placement.LimitReached}, nil
	}
	name := strings.Clone(c.Name) // c.Name aliases the log entry
	claim := placement.Claim{Token: m.epoch(), Session: c.Session, Mode: c.Mode, Delay: c.Delay, Patience: c.Patience}
	if immediate {
		m.edit.AddHolder(name, c.Permits, claim)
		m.lockChanged(LockGranted, name, claim)
	} else {
		m.edit.AddClaim(name, c.Permits, claim)
		m.lockChanged(LockQueued, name, claim)
	}
	return Result{Verdict: placement.Done, Token: claim.Token, Queued: !immediate}, nil
}

// existingClaimResult returns the result of AcquireLock for a session that already has a claim on
// the lock.
func existingClaimResult(c *AcquireLock, lock snapshot.Lock, claim placement.Claim, held bool) Result {
	switch {
	case claim.Lost != placement.LockKept:
		return Result{Verdict: placement.LockLost, Token: claim.Token}
	case claim.Mode != c.Mode || lock.Use.Permits != c.Permits:
		return Result{Verdict: placement.LockMismatch, Token: claim.Token}
	}
	return Result{Verdict: placement.Already, Token: claim.Token, Queued: !held}
}

func (m *Machine) applyReleaseLock(b []byte) (Result, error) {
	c, err := decodeReleaseLock(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	m.cancelRequest(c.Cancels, c.Session)
	v := m.edit.View()
	lock, ok := v.Lock(c.Name)
	if !ok {
		return Result{Verdict: placement.LockNotFound}, nil
	}
	claim, held, ok := v.ClaimOn(c.Session, lock)
	switch {
	case !ok, c.Token != 0 && c.Token != claim.Token:
		return Result{Verdict: placement.NotHolder}, nil
	case held && c.WaitingAlone:
		return Result{Verdict: placement.LockGranted, Token: claim.Token}, nil
	}
	m.removeClaim(lock.Name, claim, LockReleased)
	return Result{Verdict: placement.Done, Token: claim.Token}, nil
}

// cancelRequest ensures that request r is not applied if it arrives later. If r was already
// applied, its result is retained again at the current index. A waiting client retries under one
// request ID with an increasing Since, so a retry could otherwise arrive after the result was
// discarded and be applied as new.
func (m *Machine) cancelRequest(r snapshot.RequestID, session placement.SessionID) {
	if r == (snapshot.RequestID{}) || r == m.request {
		return // a command that canceled itself would have two results
	}
	// The placeholder has no body hash, so any command with this ID gets RequestReused.
	next := snapshot.Result{Request: r, Verdict: placement.RequestReused, Scope: m.caller.scope}
	s, open := m.edit.View().Session(session)
	if open && s.Caller == "" {
		next.Scope = 0 // r may predate CallerLevel and have no caller
	}
	if old := m.recall(r, s.Caller != ""); old != nil {
		next = *old
	}
	if next.Index < m.out.Index {
		next.Index = m.out.Index
		m.edit.Remember(next)
	}
}

func (m *Machine) applyBreakLock(b []byte) (Result, error) {
	name, token, err := decodeLockToken(b)
	if err != nil || (&BreakLock{Name: name}).Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	name = strings.Clone(name)
	lock, ok := m.edit.View().Lock(name)
	if !ok {
		return Result{Verdict: placement.LockNotFound}, nil
	}
	if token == 0 {
		return m.breakHolders(lock), nil
	}
	claim, held, ok := lock.Claim(token)
	switch {
	case !ok:
		return Result{Verdict: placement.NotHolder}, nil
	case claim.Lost != placement.LockKept:
		return Result{Verdict: placement.Already, Token: token}, nil
	case !held:
		m.removeClaim(name, claim, LockLost)
	default:
		m.breakClaim(name, claim)
	}
	return Result{Verdict: placement.Done, Token: token}, nil
}

// breakHolders breaks every claim that holds the lock.
func (m *Machine) breakHolders(lock snapshot.Lock) Result {
	var holders []placement.Claim
	for c := range lock.Holders() {
		holders = append(holders, c)
	}
	if len(holders) == 0 {
		return Result{Verdict: placement.Already}
	}
	for _, c := range holders {
		m.breakClaim(lock.Name, c)
	}
	return Result{Verdict: placement.Done, Token: holders[0].Token}
}

func (m *Machine) breakClaim(name string, c placement.Claim) {
	s, _ := m.edit.View().Session(c.Session)
	m.loseClaim(name, c, placement.LockBroken, s.TTL)
}

func (m *Machine) applyEndLockDelay(b []byte) (Result, error) {
	name, token, err := decodeLockToken(b)
	if err != nil || (&EndLockDelay{Name: name, Token: token}).Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	lock, ok := m.edit.View().Lock(name)
	if !ok {
		return Result{Verdict: placement.LockNotFound}, nil
	}
	claim, _, ok := lock.Claim(token)
	switch {
	case !ok:
		return Result{Verdict: placement.NotHolder}, nil
	case claim.Lost == placement.LockKept:
		return Result{Verdict: placement.LockGranted, Token: token}, nil
	}
	m.removeClaim(lock.Name, claim, LockReleased)
	return Result{Verdict: placement.Done, Token: token}, nil
}

// loseClaim marks a holding claim as lost, or removes it if it has no delay. ttl is its session's
// TTL.
func (m *Machine) loseClaim(name string, c placement.Claim, how placement.LockLoss, ttl time.Duration) {
	lost, keeps := c.Lose(how, ttl)
	switch {
	case !keeps:
		m.removeClaim(name, lost, LockLost)
	case c.Lost == placement.LockKept:
		m.edit.SetClaim(name, lost)
		m.lockChanged(LockLost, name, lost)
	}
}

// removeClaim removes a claim, then grants the lock to the waiters that have become admissible.
func (m *Machine) removeClaim(name string, c placement.Claim, t ChangeType) {
	locks := m.edit.View().LockCount()
	m.edit.RemoveClaim(name, c.Token)
	m.lockChanged(t, name, c)
	if m.edit.View().LockCount() < locks {
		return // it was the lock's last claim
	}
	for {
		lock, _ := m.edit.View().Lock(name)
		next, ok := lock.Next()
		if !ok || !lock.Use.Admits(next.Mode) {
			return
		}
		m.edit.Grant(name)
		m.lockChanged(LockGranted, name, next)
	}
}

func (m *Machine) lockChanged(t ChangeType, name string, c placement.Claim) {
	if m.Observed {
		m.recordChange(Change{Type: t, Session: c.Session, Lock: &LockClaim{Name: name, Claim: c}})
	}
}
