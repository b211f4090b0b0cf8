package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// LockOptions configures a lock request. The zero value requests an exclusive lock.
type LockOptions struct {
	// Mode determines which other holders may share the lock. Default: [placement.LockExclusive].
	Mode placement.LockMode
	// Permits is the size of the semaphore in mode [placement.LockPermit]. All requests for one
	// semaphore must use the same value.
	Permits uint32
	// Delay is the lock-delay: how long the lock stays unavailable after its holder dies or is
	// expired. It covers work that the holder started and that does not check tokens. Default: 0;
	// maximum: 5m.
	Delay time.Duration
}

// Lock is a lock held by a [Session].
type Lock struct {
	// Name is the name of the lock.
	Name string
	// Token is the fencing token. It is larger than the tokens of all earlier requests for the
	// lock. Send it to every resource that an exclusive lock protects. The resource must reject
	// smaller tokens.
	//
	// Concurrent holders of a shared lock or semaphore have different tokens, so such a resource
	// would reject all but the latest holder. Package fence describes the alternatives.
	Token placement.Epoch

	session        *Session
	scope          leaseclock.Scope
	claimed        bool        // the acquire calls may have created a claim, or still may
	requestID      string      // of the first acquire call, and so of all
	releasePending bool        // the cluster has not acknowledged the release; guarded by session.mu
	cancelUnknown  bool        // a release without a token may still be applied late; guarded by session.mu
	releaseUnknown atomic.Bool // the outcome of the last Release is unknown
}

// ErrReleased is the cause of a lock's context after [Lock.Release].
var ErrReleased = errors.New("the lock was released")

// Acquire waits for a lock until ctx is done. Locks are granted in FIFO order.
//
// Besides [ErrInvalid], [ErrLimit], [ErrUnavailable], [ErrOverloaded] and [ErrOutcomeUnknown], it returns:
//   - [ErrLockHeld] if the session already holds or waits for the lock, or if the lock is in use as
//     another kind of lock.
//   - [ErrLockLost] if the claim was broken while it was waiting.
//   - An error that wraps the cause, if ctx is done or the session ends.
//
// After any error, Acquire removes the claim from the lock's queue. If the cluster is unresponsive,
// that can delay the return by up to two seconds after ctx is done. If the removal is not
// acknowledged, the error wraps ErrOutcomeUnknown. The session then keeps retrying the removal, and can no
// longer request this lock: close the session and open a new one.
func (s *Session) Acquire(ctx context.Context, name string, o LockOptions) (*Lock, error) {
	return s.acquire(ctx, name, o, true)
}

// TryAcquire is like [Session.Acquire], but returns [ErrLockHeld] instead of waiting if the lock is
// not free.
func (s *Session) TryAcquire(ctx context.Context, name string, o LockOptions) (*Lock, error) {
	return s.acquire(ctx, name, o, false)
}

func (s *Session) acquire(ctx context.Context, name string, o LockOptions, wait bool) (*Lock, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	l := &Lock{Name: name, session: s}
	l.scope.Lease = s.lease
	if err := s.register(ctx, l); err != nil {
		return nil, err
	}
	err := s.requestLock(ctx, l, o, wait)
	if err == nil {
		return l, nil
	}
	if !l.claimed {
		s.unregister(l)
	} else if cancelErr := s.cancelClaim(ctx, l); cancelErr != nil {
		err = fmt.Errorf("%w; the acquire failed with: %w", cancelErr, err)
	}
	return nil, err
}

// mayHaveClaimed reports whether a claim may exist, now or later, after an acquire call that
// returned err. A broken claim still exists and blocks other sessions. After a retry, an
// unresponsive server may still apply an earlier attempt, even though another server rejected the
// last one.
func mayHaveClaimed(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		// after success or a foreign error, assume a claim; a closed client sent nothing
		return !errors.Is(err, ErrClosed)
	}
	return isUnknown(e) || errors.Is(e, ErrLockLost) || (e.conclusive() && e.Attempts > 1)
}

// register records that the session is acquiring l. It fails if the session already has a claim to
// that lock. If an earlier release is unacknowledged, register retries it first, because the
// cluster would mistake the new claim for the old one.
func (s *Session) register(ctx context.Context, l *Lock) error {
	s.mu.Lock()
	old := s.claims[l.Name]
	if old == nil {
		s.claims[l.Name] = l
		s.mu.Unlock()
		return nil
	}
	cancelUnknown, releasePending := old.cancelUnknown, old.releasePending
	s.mu.Unlock()
	format, cause := "the session already holds or is waiting for lock %.80q", error(nil)
	if cancelUnknown {
		format = "the session may still be in the queue of lock %.80q: close it and open a new session"
	} else if releasePending {
		done, err := old.sendRelease(ctx)
		if done {
			return s.register(ctx, l)
		}
		format, cause = "the cluster has not yet acknowledged the session's release of lock %.80q", err
	}
	return &Error{Reason: apiv1.ReasonLockHeld, Message: fmt.Sprintf(format, l.Name), err: cause}
}

// unregister removes l from the session's claims.
func (s *Session) unregister(l *Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claims[l.Name] == l {
		delete(s.claims, l.Name)
	}
}

const (
	// acquireWaitMax is the longest that one AcquireLock call waits on the server.
	acquireWaitMax = 30 * time.Second
	// acquireTimeMin is the least time left for which another call is made. A server responds about
	// 50 ms before the deadline.
	acquireTimeMin = 100 * time.Millisecond
)

// requestLock calls AcquireLock until the lock is granted. Like a lease, a grant is valid for one
// TTL from the time of the request, so each call waits for at most half a TTL. All calls share one
// request ID, so a call that an unresponsive server delivers late creates no new claim.
func (s *Session) requestLock(ctx context.Context, l *Lock, o LockOptions, wait bool) error {
	waitPerCall, margin := min(s.ttl/2, acquireWaitMax), s.client.config.Timeout
	if wait {
		margin = max(margin, s.ttl) // keep the place in the queue until the session itself would expire
	}
	for {
		req := &apiv1.AcquireLockRequest{
			Name:    l.Name,
			Session: uint64(s.id),
			Mode:    apiv1.LockMode_Name(o.Mode),
			Permits: o.Permits,
			Delay:   durationpb.New(o.Delay),
			Stay:    wait,
			Retry:   &apiv1.Retry{RequestId: l.requestID},
		}
		call := s.newAcquireContext(ctx, waitPerCall+margin)
		if l.requestID != "" { // otherwise the connection sets both
			req.Retry.KnownIndex = s.client.conn.freshIndex(call, time.Now())
		}
		if wait {
			req.Wait = durationpb.New(waitPerCall)
		}
		requestedAt := s.now() // read the clock before sending
		resp := &apiv1.AcquireLockResponse{}
		err := s.client.conn.invokeOwned(call, apiv1.Locks_AcquireLock_FullMethodName, req, resp)
		call.Close()
		l.requestID, l.claimed = req.Retry.RequestId, l.claimed || mayHaveClaimed(err)
		if cause := s.interruption(ctx); cause != nil && (err == nil || !errors.Is(err, ErrLockHeld)) {
			return fmt.Errorf("acquire lock %.80q: %w", l.Name, cause)
		}
		if err != nil {
			return err
		}
		if resp.Held {
			if final, err := s.acceptGrant(l, placement.Epoch(resp.Token), requestedAt); final {
				return err
			}
		}
		if at, ok := ctx.Deadline(); ok && time.Until(at) < acquireTimeMin {
			select {
			case <-ctx.Done():
			case <-s.lease.Context().Done():
			}
			return fmt.Errorf("acquire lock %.80q: %w", l.Name, s.interruption(ctx))
		}
	}
}

// acceptGrant records the token of a grant that was requested at requestedAt. It fails if the lock
// is already known to be lost. It returns false if the grant is older than one TTL and must be
// requested again, because keepalives may no longer report its loss. The clock is read under the
// mutex, so that a concurrent keepalive response is handled entirely before or after.
func (s *Session) acceptGrant(l *Lock, token placement.Epoch, requestedAt time.Duration) (final bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now() >= requestedAt+s.ttl {
		return false, nil
	}
	if s.lost[token] {
		return true, &Error{Reason: apiv1.ReasonLockLost, Message: fmt.Sprintf("lock %.80q was broken", l.Name)}
	}
	l.Token = token
	return true, s.check()
}

// cleanupTimeout limits a release after the caller's context is done.
const cleanupTimeout = 2 * time.Second

// cleanupContext returns a context for such a release.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(context.WithoutCancel(ctx), cleanupTimeout, errCallTimeout)
}

// errCancelUnknown indicates that a claim may or may not have been canceled. The release carries no
// token, so if it is applied late, it frees whatever claim the session has by then. The session
// must therefore not request that lock again.
var errCancelUnknown = &Error{Reason: apiv1.ReasonOutcomeUnknown, Message: "the claim could not be removed from the lock's queue"}

// cancelClaim cancels the claim of a failed acquire, even if ctx is done. Its error wraps
// errCancelUnknown.
func (s *Session) cancelClaim(ctx context.Context, l *Lock) error {
	free, cancel := cleanupContext(ctx)
	defer cancel()
	if done, err := l.sendRelease(free); !done {
		return fmt.Errorf("%w: %w", errCancelUnknown, err)
	}
	return nil
}

// sendRelease releases the lock or cancels the claim, and reports whether the cluster acknowledged
// that. The request also cancels the acquire's request ID, so an acquire call that is still in
// flight through another server is rejected.
func (l *Lock) sendRelease(ctx context.Context) (done bool, err error) {
	s := l.session
	req := &apiv1.ReleaseLockRequest{
		Name: l.Name, Session: uint64(s.id), Token: uint64(l.Token), Cancels: l.requestID, Retry: &apiv1.Retry{},
	}
	err = s.client.conn.invokeOwned(ctx, apiv1.Locks_ReleaseLock_FullMethodName, req, &apiv1.ReleaseLockResponse{})
	done = err == nil || errors.Is(err, ErrLockLost) || errors.Is(err, ErrLockNotFound)
	s.mu.Lock()
	defer s.mu.Unlock()
	l.releasePending = !done
	l.cancelUnknown = l.cancelUnknown || (!done && l.Token == 0)
	if done && !l.cancelUnknown && s.claims[l.Name] == l {
		delete(s.claims, l.Name)
	}
	return done, err
}

// retryReleases resends all unacknowledged releases. Otherwise those locks would stay held for as
// long as the session is renewed.
func (s *Session) retryReleases() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.claims {
		if l.releasePending {
			s.tasks.Go(func() {
				ctx, cancel := context.WithTimeout(s.lease.Context(), s.ttl/4) // the next keepalive retries again
				defer cancel()
				_, _ = l.sendRelease(ctx)
			})
		}
	}
}

// Context returns a context that is canceled when the lock can no longer be relied on: it was
// released or broken, or its session has ended. That happens at the latest when the session's lease
// expires by the local clock. [context.Cause] returns the reason. Like [Lock.Check], the context's
// Err method reads the clock.
func (l *Lock) Context() context.Context { return l.scope.Context() }

// Check returns nil if the lock is held right now, and otherwise the reason why not. It reads the
// clock, so it is accurate even just after a process pause. Call it right before each side effect.
// Between the check and the side effect, only the token protects the resource.
func (l *Lock) Check() error { return l.scope.Cause() }

// Release cancels the lock's context and releases the lock. Call it after the protected work has
// stopped. If ctx is already done, Release uses its own timeout of two seconds. A broken lock
// becomes available to others as soon as it is released.
//
// Release returns [ErrLockLost] if the lock was already lost or released. After any other error,
// the session keeps retrying in the background, and the lock becomes free when a retry succeeds or
// the session ends. Release may be called again then, and returns nil once the lock is released.
func (l *Lock) Release(ctx context.Context) error {
	before := l.Check()
	l.scope.Cancel(ErrReleased)
	if ctx.Err() != nil { // the work used up the caller's time
		own, cancel := cleanupContext(ctx)
		defer cancel()
		ctx = own
	}
	done, err := l.sendRelease(ctx)
	if l.releaseUnknown.Swap(!done) && done && errors.Is(before, ErrReleased) {
		return nil // it was held at the first Release, and is released now
	}
	if done && err != nil && (errors.Is(before, ErrReleased) || errors.Is(before, ErrClosed)) {
		return &Error{Reason: apiv1.ReasonLockLost, Message: fmt.Sprintf("lock %.80q was already released: %v", l.Name, before), err: err}
	}
	lostBeforeRelease := errors.Is(err, ErrLockNotFound) || (err == nil && errors.Is(before, ErrLockLost))
	if lostBeforeRelease {
		return &Error{Reason: apiv1.ReasonLockLost, Message: fmt.Sprintf("lock %.80q was lost before it was released", l.Name), err: err}
	}
	return err
}
