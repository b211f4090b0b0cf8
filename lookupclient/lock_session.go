package lookupclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/lazyctx"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// SessionTTLDefault is the default value of [SessionConfig.TTL].
const SessionTTLDefault = 15 * time.Second

// SessionConfig configures a [Session].
type SessionConfig struct {
	// Holder is a human-readable name that is shown for the session's locks. It is required.
	Holder string
	// Owner optionally describes the user or process that opened the session.
	Owner string
	// TTL is how long the session lasts without a renewal. If the process dies, its locks stay held
	// for the TTL plus a 25% clock-drift margin. It must be between 1s and 5m. Default:
	// [SessionTTLDefault].
	TTL time.Duration
	// Now replaces [BootClock] in tests. It returns the time since an arbitrary fixed point.
	Now func() time.Duration
}

// Session is a lease that locks depend on. It is renewed in the background while the cluster is
// reachable. If the lease expires by the local clock, the session ends permanently and loses all
// its locks, before any of them can be granted to another session. It is safe for concurrent use.
type Session struct {
	client *Client
	id     placement.SessionID
	ttl    time.Duration        // as granted by the cluster
	now    func() time.Duration // the clock of the lease
	lease  *leaseclock.Lease
	tasks  sync.WaitGroup // the goroutines that Close waits for
	closed atomic.Bool    // the cluster has acknowledged Close

	mu     sync.Mutex
	claims map[string]*Lock         // locks that are held or being acquired; the latter have no token
	lost   map[placement.Epoch]bool // the tokens that the latest keepalive reported as lost
}

// OpenSession opens a session. It returns [ErrInvalid], [ErrLimit], [ErrUnavailable],
// [ErrOverloaded] or [ErrOutcomeUnknown], or [ErrLeaseLost] if the response took longer than the TTL.
func (c *Client) OpenSession(ctx context.Context, config SessionConfig) (*Session, error) {
	config.TTL = cmp.Or(config.TTL, SessionTTLDefault)
	bootClock := config.Now == nil
	if bootClock {
		config.Now = BootClock
	}
	requestedAt := config.Now() // read the clock before sending
	resp, err := apiv1.NewSessionsClient(c.conn).OpenSession(ctx, &apiv1.OpenSessionRequest{
		Ttl:    durationpb.New(config.TTL),
		Holder: config.Holder,
		Owner:  config.Owner,
	})
	if err != nil {
		return nil, err
	}
	s := &Session{
		client: c, id: placement.SessionID(resp.Session.GetId()), ttl: resp.Session.GetTtl().AsDuration(), now: config.Now,
		claims: map[string]*Lock{},
	}
	s.lease = leaseclock.New(context.Background(), placement.Incarnation(s.id), s.now, requestedAt, s.ttl)
	if s.lease.EndIfExpired() {
		return nil, fmt.Errorf("open session: the response took longer than the TTL of %v: %w", s.ttl, ErrLeaseLost)
	}
	s.tasks.Go(func() { c.leases.Enforce(s.lease, bootClock) })
	s.tasks.Go(func() { s.keepAlive(requestedAt) })
	return s, nil
}

// ID returns the session's ID.
func (s *Session) ID() placement.SessionID { return s.id }

// TTL returns how long the session lasts after each keepalive.
func (s *Session) TTL() time.Duration { return s.ttl }

// Context returns a context that is canceled when the session ends. [context.Cause] returns
// [ErrLeaseLost], [ErrClosed] or the cluster's error. The context's Err method reads the clock.
func (s *Session) Context() context.Context { return s.lease.WithClock(s.lease.Context()) }

// LeaseLeft returns how long the session will last if it is not renewed.
func (s *Session) LeaseLeft() time.Duration { return s.lease.Remaining() }

// check returns nil if the session is valid right now.
func (s *Session) check() error {
	if err := context.Cause(s.lease.Context()); err != nil {
		return err
	}
	if s.lease.Remaining() <= 0 {
		return ErrLeaseLost
	}
	return nil
}

// keepAlive renews the lease until the session ends. It has at most one request in flight.
func (s *Session) keepAlive(requestedAt time.Duration) {
	api := apiv1.NewSessionsClient(s.client.conn)
	wait := s.ttl / 4
	for {
		select {
		case <-time.After(max(0, requestedAt+wait-s.now())):
		case <-s.lease.Context().Done():
			return
		}
		requestedAt = s.now() // read the clock before sending
		ctx, cancel := context.WithTimeout(s.lease.Context(), s.ttl/2)
		resp, err := api.KeepSession(ctx, &apiv1.KeepSessionRequest{Session: uint64(s.id)})
		cancel()
		wait = s.ttl / 4
		if err == nil {
			s.handleKeepalive(requestedAt, resp)
			s.retryReleases()
			continue
		}
		if errors.Is(err, ErrLockLost) || errors.Is(err, ErrClusterMismatch) || errors.Is(err, ErrInvalid) || isForeign(err) {
			s.lease.End(err)
			return
		}
		requestedAt, wait = s.now(), s.ttl/20
	}
}

// handleKeepalive applies a keepalive response: first the lost locks, then the renewal.
//
// Invariant: a response renews only a lease that is still valid. A response does not list a broken
// lock that has already become free again, but by then the lease from before the break has expired.
func (s *Session) handleKeepalive(requestedAt time.Duration, resp *apiv1.KeepSessionResponse) {
	s.mu.Lock()
	s.lost = map[placement.Epoch]bool{}
	for _, l := range resp.Lost {
		s.lost[placement.Epoch(l.Token)] = true
		if held := s.claims[l.Name]; held != nil && held.Token == placement.Epoch(l.Token) {
			held.scope.Cancel(ErrLockLost)
		}
	}
	s.mu.Unlock()
	if s.lease.EndIfExpired() {
		return
	}
	s.lease.Extend(requestedAt, resp.Ttl.AsDuration())
}

// Close ends the session, and cancels the contexts of its locks with [ErrClosed]. The locks become
// free immediately, so call it only after the protected work has stopped. If ctx is already done,
// Close uses its own timeout of two seconds, so it can be deferred.
//
// If Close cannot notify the cluster, it returns the error, and the locks become free when the
// lease expires. Close may be called again to retry.
func (s *Session) Close(ctx context.Context) error {
	s.lease.End(ErrClosed)
	s.tasks.Wait()
	if s.closed.Load() {
		return nil
	}
	if ctx.Err() != nil { // a signal or a deadline has ended the work
		own, cancel := cleanupContext(ctx)
		defer cancel()
		ctx = own
	}
	_, err := apiv1.NewSessionsClient(s.client.conn).CloseSession(ctx, &apiv1.CloseSessionRequest{Session: uint64(s.id)})
	if err != nil && !errors.Is(err, ErrLockLost) { // ErrLockLost means that it has already ended
		return err
	}
	s.closed.Store(true)
	return nil
}

// acquireContext is the context of one AcquireLock call. It ends with its parent, with the session,
// or at its deadline. It is lazy, because most calls on a busy pipeline never wait for it.
type acquireContext struct {
	lazyctx.Context
	session  context.Context
	deadline time.Time
}

// newAcquireContext returns a context that the caller must close.
func (s *Session) newAcquireContext(parent context.Context, timeout time.Duration) *acquireContext {
	c := &acquireContext{session: s.lease.Context(), deadline: time.Now().Add(timeout)}
	c.Parent, c.Source = parent, c
	return c
}

func (c *acquireContext) Deadline() (time.Time, bool) {
	if at, ok := c.Parent.Deadline(); ok && at.Before(c.deadline) {
		return at, true
	}
	return c.deadline, true
}

func (c *acquireContext) Err() error {
	if c.session.Err() != nil {
		c.Cancel(context.Cause(c.session))
	}
	return c.Current(time.Until(c.deadline) <= 0).Err()
}

func (c *acquireContext) Derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	unlink := context.AfterFunc(c.session, func() { cancel(context.Cause(c.session)) })
	ctx, stopTimer := context.WithDeadlineCause(ctx, c.deadline, errCallTimeout)
	return ctx, func(cause error) {
		cancel(cause)
		stopTimer()
		unlink()
	}
}

// interruption returns why ctx or the session has ended, or nil.
func (s *Session) interruption(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case s.lease.Context().Err() != nil:
		return context.Cause(s.lease.Context())
	}
	return nil
}
