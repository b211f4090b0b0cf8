package contract

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Store implements [placement.Storage]. It can also return [ErrFull] and the errors of a
// lookupclient write.
//
// The spawn lock's session first takes a shared claim to the member's lock, which fails if the
// member is barred. It then writes its record, which fails if the session has ended. The store
// succeeds if that record is the oldest. Closing the session releases all these locks in one step,
// which makes removal atomic.
func (s *Storage) Store(ctx context.Context, l placement.SpawnLock, a placement.StoredActivation) error {
	if err := a.Validate(); err != nil {
		return err
	}
	if err := s.checkCall(ctx, l.Identity); err != nil {
		return err
	}
	c, ok := parseClaim(l.ID)
	if !ok {
		return notFound(l)
	}
	if !s.reserveSlot() {
		return ErrFull
	}
	defer s.releaseSlot()
	st := &storeOp{Storage: s, claim: c, key: keyOf(l.Identity), activation: a}
	sentAt := s.config.Now() // the lease starts before the request is sent
	renewed := make(chan error)
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	// concurrently, so that the commits of run confirm the renewal without delay
	go func() { renewed <- st.renew(call) }()
	err := st.run(ctx)
	if err != nil {
		cancel()
	}
	if renewErr := <-renewed; err == nil && isLost(renewErr) {
		sentAt -= s.config.Stale // stored, but the session has since ended: call OnLost immediately
	} else if err == nil && renewErr != nil {
		err = st.abort(ctx, renewErr)
	}
	switch {
	case isLost(err):
		return notFound(l)
	case errors.Is(err, placement.ErrMemberBarred):
		return fmt.Errorf("store %v on %s: %w", l.Identity, a.Member, placement.ErrMemberBarred)
	case err != nil:
		return wrapError(ctx, "store", err)
	}
	if !s.startRenewal(&leasedActivation{session: c.session, identity: l.Identity, activation: a, renewedAt: sentAt}) {
		s.abandon(ctx, c.session)
		return errClosed
	}
	return nil
}

func notFound(l placement.SpawnLock) error {
	return fmt.Errorf("store %v: lock %.40q: %w", l.Identity, l.ID, placement.ErrLockNotFound)
}

// storeOp is the state of one Store call.
type storeOp struct {
	*Storage
	claim
	key        string
	activation placement.StoredActivation
}

// renew sends the session's first renewal.
func (s *storeOp) renew(ctx context.Context) error {
	_, err := s.sessions.KeepSession(ctx, &apiv1.KeepSessionRequest{Session: s.session})
	return err
}

// run stores the activation. If the spawn lock cannot be used, the error satisfies isLost.
func (s *storeOp) run(ctx context.Context) error {
	spawn, member := s.config.spawnName(s.key), s.config.memberName(s.activation.Member)
	if err := s.checkHeld(ctx, s.key, s.claim); err != nil {
		return err
	}
	_, err := s.locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: member, Session: s.session, Mode: apiv1.LockMode_SHARED})
	if errors.Is(err, lookupclient.ErrLockHeld) {
		return placement.ErrMemberBarred
	}
	if err != nil {
		return err
	}
	name := s.config.recordName(s.key, s.activation)
	if _, err = s.locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{Name: name, Session: s.session}); err != nil {
		return s.abort(ctx, err)
	}
	r, ok, err := s.oldestRecord(ctx, s.key)
	if err != nil {
		return s.abort(ctx, err)
	}
	if !ok || r.name != name {
		if ok && r.session == s.session && r.Member != s.activation.Member {
			s.release(ctx, member, 0) // the session stored an activation of another member
		}
		return lookupclient.ErrLockLost
	}
	s.release(ctx, spawn, s.token) // wakes the Wait calls
	return nil
}

// abort closes a session whose store has an unknown outcome, because it would never be renewed. It
// returns err.
func (s *storeOp) abort(ctx context.Context, err error) error {
	if !isLost(err) {
		s.abandon(ctx, s.session)
	}
	return err
}

// release releases one of the session's claims. A failure is harmless, because the claim ends with
// the session.
func (s *storeOp) release(ctx context.Context, name string, token uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
	defer cancel()
	_, _ = s.locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: name, Session: s.session, Token: token})
}
