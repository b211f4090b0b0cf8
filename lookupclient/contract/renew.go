package contract

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// leasedActivation is an activation that this Storage stored and whose session it renews.
type leasedActivation struct {
	session    uint64
	identity   placement.Identity
	activation placement.StoredActivation
	renewedAt  time.Duration // Config.Now when the last successful renewal was sent; guarded by Storage.mu
	stop       context.CancelCauseFunc
}

// reserveSlot reserves capacity for one more activation until releaseSlot is called. It returns
// false if the Storage is full.
func (s *Storage) reserveSlot() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.activations)+s.reserved >= s.limit {
		return false
	}
	s.reserved++
	return true
}

// releaseSlot releases the reservation of a Store call that has finished.
func (s *Storage) releaseSlot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reserved--
}

// startRenewal starts renewing an activation's session. It returns false if the Storage has been
// closed, because a loss could then no longer be reported.
func (s *Storage) startRenewal(k *leasedActivation) bool {
	ctx, cancel := context.WithCancelCause(context.Background())
	k.stop = cancel
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		cancel(nil)
		return false
	}
	s.activations[k.session] = k
	s.tasks.Go(func() { // exits when the activation is removed or lost, or on Close
		defer cancel(nil)
		if s.renewLoop(ctx, k) && s.untrack(k.session) && s.config.OnLost != nil {
			s.config.OnLost(k.identity, k.activation)
		}
	})
	if !s.expiryRunning {
		s.expiryRunning = true
		s.tasks.Go(s.expiryLoop)
	}
	return true
}

// untrack stops renewing an activation and reports whether it was tracked.
func (s *Storage) untrack(session uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.activations[session]
	if k != nil {
		k.stop(nil)
		delete(s.activations, session)
	}
	return k != nil
}

// renewLoop renews an activation's session, with at most one request in flight. It returns true if
// the activation is lost, and false if it was removed or the Storage was closed.
func (s *Storage) renewLoop(ctx context.Context, k *leasedActivation) bool {
	wait := s.config.Stale / 4
	for {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return leaseExpired(ctx)
		case <-s.closed:
			return false
		}
		sentAt := s.config.Now() // the lease starts before the request is sent
		call, cancel := context.WithTimeout(ctx, s.config.Stale)
		resp, err := s.sessions.KeepSession(call, &apiv1.KeepSessionRequest{Session: k.session})
		cancel()
		switch {
		case ctx.Err() != nil:
			return leaseExpired(ctx)
		case isLost(err):
			return true
		case err != nil:
			wait = s.config.Stale / 20
		case len(resp.Lost) > 0: // one of the session's locks was broken
			s.abandon(ctx, k.session)
			return true
		case !s.extend(k, sentAt):
			return true
		default:
			wait = s.config.Stale / 4
		}
	}
}

// leaseExpired reports whether expiryLoop canceled ctx.
func leaseExpired(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), lookupclient.ErrLeaseLost)
}

// extend records a successful renewal that was sent at sentAt. It returns false if the lease has
// already expired; an expired lease is never revived.
func (s *Storage) extend(k *leasedActivation, sentAt time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaseRemaining(k, s.config.Now()) <= 0 {
		return false
	}
	k.renewedAt = sentAt
	return true
}

// leaseRemaining returns the remaining time of an activation's lease. If the clock has jumped back
// to before the last renewal, it cannot be trusted and the lease counts as expired.
func (s *Storage) leaseRemaining(k *leasedActivation, now time.Duration) time.Duration {
	if now < k.renewedAt {
		return 0
	}
	return k.renewedAt + s.config.Stale - now
}

// expiryTick bounds the delay in noticing an expired lease after a system suspend, during which
// timers do not advance.
const expiryTick = 50 * time.Millisecond

// expiryLoop cancels the renewal of each activation whose lease has expired, even if that renewal
// is blocked in a call. It depends only on the clock, and exits when no activations remain.
func (s *Storage) expiryLoop() {
	for {
		next := s.expireLeases()
		if next == 0 {
			return
		}
		select {
		case <-time.After(next):
		case <-s.closed:
			return
		}
	}
}

// expireLeases cancels the renewals of expired leases. It returns the delay until the next check,
// or zero if no activations remain.
func (s *Storage) expireLeases() (next time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expiryRunning = len(s.activations) > 0
	if !s.expiryRunning {
		return 0
	}
	next = expiryTick
	now := s.config.Now() // read under the lock, or a concurrent renewal would look like a clock jump
	for _, k := range s.activations {
		if left := s.leaseRemaining(k, now); left > 0 {
			next = min(next, left)
		} else {
			k.stop(lookupclient.ErrLeaseLost)
		}
	}
	return next
}
