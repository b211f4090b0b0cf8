package contract

import (
	"context"
	"errors"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Remove implements [placement.Storage]. It can also return the errors of a lookupclient write.
func (s *Storage) Remove(ctx context.Context, id placement.Identity, a placement.StoredActivation) error {
	if err := s.checkCall(ctx, id); err != nil {
		return err
	}
	r, ok, err := s.oldestRecord(ctx, keyOf(id))
	if err == nil && ok && !r.isRelease() && r.StoredActivation == a {
		s.untrack(r.session)
		// A session's stored activation never changes, so closing the session removes exactly the
		// activation that was just compared.
		err = s.closeSession(ctx, r.session)
	}
	if err != nil {
		return wrapError(ctx, "remove", err)
	}
	return nil
}

// RemoveMember implements [placement.Storage]. It makes a few calls per activation of the member.
// It can also return the errors of a lookupclient write; the member may then be barred and still
// have activations.
//
// To bar the member, a session that is not renewed claims the member's lock exclusively. That claim
// waits behind the shared claims of the activations, but blocks new ones from the moment it is
// queued.
func (s *Storage) RemoveMember(ctx context.Context, member placement.MemberID) error {
	if err := member.Validate(); err != nil {
		return err
	}
	if err := s.checkCall(ctx, placement.Identity{Kind: "member", Key: "any"}); err != nil {
		return err
	}
	b := &removeMemberOp{Storage: s, member: member, name: s.config.memberName(member)}
	if err := b.run(ctx); err != nil {
		return wrapError(ctx, "remove member", err) // a bar that was already requested stays in place
	}
	return nil
}

// removeMemberOp is the state of one RemoveMember call.
type removeMemberOp struct {
	*Storage
	member  placement.MemberID
	name    string
	session uint64 // the session that bars the member; zero until it is opened
}

func (b *removeMemberOp) run(ctx context.Context) error {
	for {
		claims, err := b.claims(ctx)
		if err != nil {
			return err
		}
		if len(claims) > 0 && claims[0].Mode == apiv1.LockMode_EXCLUSIVE && claims[0].Held {
			done, err := b.renewBar(ctx, claims[0].Session)
			if done || err != nil {
				return err
			}
			continue
		}
		if err := b.claimBar(ctx); err != nil {
			return err
		}
		if err := b.removeAll(ctx, claims); err != nil {
			return err
		}
	}
}

// claims returns the first claims in the queue of the member's lock.
func (b *removeMemberOp) claims(ctx context.Context) ([]*apiv1.LockClaim, error) {
	resp, err := b.locks.GetLock(ctx, &apiv1.GetLockRequest{Name: b.name})
	if errors.Is(err, lookupclient.ErrLockNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return resp.Lock.Claims, nil
}

// renewBar is the last step. It renews the session by, which bars the member and may belong to
// another call, so that the bar lasts its full duration from now. It returns false if that session
// has ended.
func (b *removeMemberOp) renewBar(ctx context.Context, by uint64) (done bool, err error) {
	if _, err := b.sessions.KeepSession(ctx, &apiv1.KeepSessionRequest{Session: by}); isLost(err) {
		return false, nil // the session has just ended
	} else if err != nil {
		return false, err
	}
	if b.session != 0 && b.session != by {
		b.abandon(ctx, b.session)
	}
	return true, nil
}

// claimBar queues an exclusive claim to the member's lock without waiting for it.
func (b *removeMemberOp) claimBar(ctx context.Context) error {
	if b.session == 0 {
		resp, err := b.sessions.OpenSession(ctx, &apiv1.OpenSessionRequest{
			Ttl:    durationpb.New(placement.MemberBarredMin),
			Holder: holderBarring + string(b.member),
		})
		if err != nil {
			return err
		}
		b.session = resp.Session.GetId()
	}
	_, err := b.locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
		Name: b.name, Session: b.session, Mode: apiv1.LockMode_EXCLUSIVE, Stay: true,
	})
	return err
}

// removeAll removes the activations that have the given claims to the member's lock.
func (b *removeMemberOp) removeAll(ctx context.Context, claims []*apiv1.LockClaim) error {
	shared := make(chan *apiv1.LockClaim, len(claims))
	for _, c := range claims {
		if c.Mode == apiv1.LockMode_SHARED {
			shared <- c
		}
	}
	close(shared)
	return forEachConcurrently(shared, func(c *apiv1.LockClaim) error { return b.remove(ctx, c) })
}

// remove closes a session that has a shared claim to the member's lock. If the session stored an
// activation of another member, remove only releases that claim.
func (b *removeMemberOp) remove(ctx context.Context, c *apiv1.LockClaim) error {
	key := strings.TrimPrefix(c.Holder, holderStore)
	r, ok, err := b.oldestRecord(ctx, key)
	if err != nil {
		return err
	}
	if !ok || r.session != c.Session { // a Store is in flight: it either wins the race or fails
		if err := b.releaseUnused(ctx, key, c.Session); err != nil && !isLost(err) {
			return err
		}
		if r, ok, err = b.oldestRecord(ctx, key); err != nil || !ok || r.session != c.Session {
			return err
		}
	}
	if !r.isRelease() && r.Member != b.member {
		_, err = b.locks.ReleaseLock(ctx, &apiv1.ReleaseLockRequest{Name: b.name, Session: c.Session})
		if isLost(err) {
			return nil
		}
		return err
	}
	b.untrack(c.Session)
	return b.closeSession(ctx, c.Session)
}

// concurrencyMax is the maximum number of concurrent calls in forEachConcurrently.
const concurrencyMax = 16

// forEachConcurrently calls f for each item in a closed channel and returns the joined errors.
func forEachConcurrently[T any](in <-chan T, f func(T) error) error {
	var all sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for range min(concurrencyMax, len(in)) {
		all.Go(func() {
			for x := range in {
				if err := f(x); err != nil {
					mu.Lock()
					errs = append(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
