package contract

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// keptActivation is an activation that was stored through this Storage.
type keptActivation struct {
	session    uint64
	identity   placement.Identity
	activation placement.StoredActivation
	asked      time.Duration // when the time that its session has was asked for, by Config.Now: guarded by the storage
	stop       context.CancelCauseFunc
}

// room says whether one more activation can be kept, and holds the place for it until leave.
func (s *Storage) room() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.kept)+s.storing >= s.most {
		return false
	}
	s.storing++
	return true
}

// leave is for a call of Store that is over.
func (s *Storage) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storing--
}

// keep keeps the session of an activation from now on. It says no when the storage was closed meanwhile: nobody would be told of the loss.
func (s *Storage) keep(k *keptActivation) bool {
	ctx, cancel := context.WithCancelCause(context.Background())
	k.stop = cancel
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		cancel(nil)
		return false
	}
	s.kept[k.session] = k
	s.tasks.Go(func() { // ends when the activation is removed or lost, or the Storage closed
		defer cancel(nil)
		if s.keeping(ctx, k) && s.forget(k.session) && s.config.OnLost != nil {
			s.config.OnLost(k.identity, k.activation)
		}
	})
	if !s.fenced {
		s.fenced = true
		s.tasks.Go(s.fence)
	}
	return true
}

// forget drops an activation. It says whether it was kept.
func (s *Storage) forget(session uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.kept[session]
	if k != nil {
		k.stop(nil)
		delete(s.kept, session)
	}
	return k != nil
}

// keeping asks for more time, again and again, one request at a time. It returns true when the activation is lost.
func (s *Storage) keeping(ctx context.Context, k *keptActivation) bool {
	wait := s.config.Stale / 4
	for {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return lapsed(ctx)
		case <-s.closed:
			return false
		}
		asked := s.config.Now() // before it is sent
		call, cancel := context.WithTimeout(ctx, s.config.Stale)
		resp, err := s.sessions.KeepSession(call, &apiv1.KeepSessionRequest{Session: k.session})
		cancel()
		switch {
		case ctx.Err() != nil:
			return lapsed(ctx)
		case gone(err):
			return true
		case err != nil:
			wait = s.config.Stale / 20
		case len(resp.Lost) > 0: // somebody broke one of its locks
			s.abandon(ctx, k.session)
			return true
		case !s.extend(k, asked):
			return true
		default:
			wait = s.config.Stale / 4
		}
	}
}

// lapsed says whether the fence has ended a context.
func lapsed(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), lookupclient.ErrLeaseLost)
}

// extend takes an answer in: the lease runs from when it was asked for. One that is over stays so, and extend returns false.
func (s *Storage) extend(k *keptActivation, asked time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.left(k, s.config.Now()) <= 0 {
		return false
	}
	k.asked = asked
	return true
}

// left is how much of an activation's lease there is. A clock that stands before the asking has jumped back, and proves nothing.
func (s *Storage) left(k *keptActivation, now time.Duration) time.Duration {
	if now < k.asked {
		return 0
	}
	return k.asked + s.config.Stale - now
}

// fenceTick bounds how late the end of a lease is noticed when the machine was suspended: timers stand still then.
const fenceTick = 50 * time.Millisecond

// fence ends the keeping of each activation whose lease is over, whatever that waits for. It depends on nothing but the clock, and ends
// when nothing is kept.
func (s *Storage) fence() {
	for {
		next := s.lapse()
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

// lapse ends what is over, and says when to look again; zero when nothing is kept.
func (s *Storage) lapse() (next time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fenced = len(s.kept) > 0; !s.fenced {
		return 0
	}
	next = fenceTick
	now := s.config.Now() // not before the lock is held: an extension in between would look like a jump
	for _, k := range s.kept {
		if left := s.left(k, now); left > 0 {
			next = min(next, left)
		} else {
			k.stop(lookupclient.ErrLeaseLost)
		}
	}
	return next
}
