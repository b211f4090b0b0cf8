package contract

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// ErrFull means that the Storage already has [StoredMax] activations. Nothing was changed.
var ErrFull = fmt.Errorf("storage is full: at most %d activations can be stored", StoredMax)

// Storage implements [placement.Locker] and [placement.Storage] on top of a cluster's locks. It is
// safe for concurrent use.
//
// A stored activation lasts until it or its member is removed, or until the Storage that stored it
// is closed or fails to reach the cluster for Config.Stale. If the outcome of a Store remains
// unknown, its activation does not persist.
type Storage struct {
	config   Config
	locks    apiv1.LocksClient
	sessions apiv1.SessionsClient
	tasks    sync.WaitGroup
	closed   chan struct{}
	limit    int // maximum size of activations

	mu            sync.Mutex
	isClosed      bool
	activations   map[uint64]*leasedActivation // by session
	waiting       map[uint64]bool              // sessions of Wait calls in progress
	reserved      int                          // slots reserved by Store calls in progress
	expiryRunning bool                         // whether expiryLoop is running
}

var (
	_ placement.Locker  = (*Storage)(nil)
	_ placement.Storage = (*Storage)(nil)
)

// NewStorage returns a Storage that uses client. Close the Storage before the client. It returns
// the errors of [Config.Validate].
func NewStorage(client *lookupclient.Client, c Config) (*Storage, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	return &Storage{
		config: c.withDefaults(), locks: apiv1.NewLocksClient(client.Conn()), sessions: apiv1.NewSessionsClient(client.Conn()),
		closed: make(chan struct{}), limit: StoredMax, activations: map[uint64]*leasedActivation{}, waiting: map[uint64]bool{},
	}, nil
}

// Close removes all activations that this Storage stored and aborts its Wait calls. Stop the
// activations first. Any that cannot be removed before ctx is done expire with their leases. OnLost
// is not called.
func (s *Storage) Close(ctx context.Context) error {
	s.mu.Lock()
	first := !s.isClosed
	s.isClosed = true
	if first {
		close(s.closed)
	}
	sessions := make(chan uint64, len(s.activations)+len(s.waiting))
	for session, k := range s.activations {
		k.stop(nil) // a renewal may be in flight
		sessions <- session
	}
	for session := range s.waiting {
		sessions <- session
	}
	close(sessions)
	clear(s.activations)
	clear(s.waiting)
	s.mu.Unlock()
	s.tasks.Wait()
	return forEachConcurrently(sessions, func(session uint64) error { return s.closeSession(ctx, session) })
}

// checkCall returns an error if id is invalid, ctx is done or the Storage is closed.
func (s *Storage) checkCall(ctx context.Context, id placement.Identity) error {
	if err := checkCall(ctx, id); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return errClosed
	}
	return nil
}

var errClosed = fmt.Errorf("storage: %w", lookupclient.ErrClosed)

// TryAcquire implements [placement.Locker]. It can also return the errors of a lookupclient write.
func (s *Storage) TryAcquire(ctx context.Context, id placement.Identity) (placement.SpawnLock, error) {
	if err := s.checkCall(ctx, id); err != nil {
		return placement.SpawnLock{}, err
	}
	key := keyOf(id)
	c, err := s.acquire(ctx, key)
	if errors.Is(err, lookupclient.ErrLockHeld) {
		return placement.SpawnLock{}, fmt.Errorf("acquire %v: %w: %w", id, placement.ErrNotGranted, err)
	}
	if err != nil {
		return placement.SpawnLock{}, wrapError(ctx, "acquire", err)
	}
	// Storing requires the lock that this call now holds, so no activation can be stored after this
	// check.
	r, ok, err := s.oldestRecord(ctx, key)
	if err == nil && (!ok || r.isRelease()) {
		return placement.SpawnLock{ID: c.ID(), Identity: id}, nil
	}
	s.abandon(ctx, c.session)
	if err != nil {
		return placement.SpawnLock{}, wrapError(ctx, "acquire", err)
	}
	return placement.SpawnLock{}, fmt.Errorf("acquire %v: already activated on %s: %w", id, r.Member, placement.ErrNotGranted)
}

const (
	// waiterGrace is how long acquire retries while Wait calls briefly hold the spawn lock.
	waiterGrace = time.Second
	waiterPoll  = 10 * time.Millisecond
)

// acquire opens a session that holds the spawn lock. The session is not renewed, so it expires
// unless Store uses it.
func (s *Storage) acquire(ctx context.Context, key string) (claim, error) {
	for tries := waiterGrace / waiterPoll; ; tries-- {
		resp, err := s.locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
			Name: s.config.spawnName(key), Ttl: durationpb.New(s.config.Stale), Holder: holderStore + key,
		})
		if err == nil {
			return claim{resp.Session, resp.Token}, nil
		}
		e, ok := errors.AsType[*lookupclient.Error](err)
		if !ok || e.Reason != apiv1.ReasonLockHeld || tries == 0 {
			return claim{}, err
		}
		// Retry if the holder is a Wait call. An empty holder means that the lock has since been
		// released.
		if holder := e.Metadata["holder"]; holder != "" && !strings.HasPrefix(holder, holderWaits) {
			return claim{}, err
		}
		select {
		case <-time.After(waiterPoll):
		case <-ctx.Done():
			return claim{}, context.Cause(ctx)
		}
	}
}

// Release implements [placement.Locker]. It can also return the errors of a lookupclient write.
func (s *Storage) Release(ctx context.Context, l placement.SpawnLock) error {
	if err := s.checkCall(ctx, l.Identity); err != nil {
		return err
	}
	c, ok := parseClaim(l.ID)
	if !ok {
		return nil
	}
	key := keyOf(l.Identity)
	err := s.checkHeld(ctx, key, c)
	if err == nil {
		err = s.releaseUnused(ctx, key, c.session)
	}
	if err != nil && !isLost(err) {
		return wrapError(ctx, "release", err)
	}
	return nil
}

// checkHeld returns nil if c still holds the identity's spawn lock. If it does not, the error
// satisfies isLost.
func (s *Storage) checkHeld(ctx context.Context, key string, c claim) error {
	resp, err := s.locks.GetLock(ctx, &apiv1.GetLockRequest{Name: s.config.spawnName(key)})
	if err != nil {
		return err
	}
	for _, x := range resp.Lock.Claims {
		if x.Session == c.session && x.Token == c.token && x.Held && x.Lost == apiv1.LockClaim_KEPT {
			return nil
		}
	}
	return lookupclient.ErrLockLost
}

// releaseUnused closes a session unless it has stored an activation. It first writes a release
// record, and the oldest record decides the race with a concurrent Store.
func (s *Storage) releaseUnused(ctx context.Context, key string, session uint64) error {
	_, err := s.locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
		Name:    s.config.recordName(key, placement.StoredActivation{}),
		Session: session,
	})
	if err != nil {
		return err
	}
	r, ok, err := s.oldestRecord(ctx, key)
	if err != nil {
		return err
	}
	if inUse := ok && r.session == session && !r.isRelease(); inUse {
		return nil
	}
	return s.closeSession(ctx, session)
}

// isLost reports whether err means that the session has ended or does not have the claim.
func isLost(err error) bool {
	return errors.Is(err, lookupclient.ErrLockLost) || errors.Is(err, lookupclient.ErrLockNotFound)
}

// closeSession closes a session. It returns nil if the session has already ended.
func (s *Storage) closeSession(ctx context.Context, session uint64) error {
	_, err := s.sessions.CloseSession(ctx, &apiv1.CloseSessionRequest{Session: session})
	if err != nil && !isLost(err) {
		return err
	}
	return nil
}

// abandonTimeout bounds the attempt to close an unneeded session. If that fails, the session
// expires.
const abandonTimeout = 2 * time.Second

// abandon closes an unneeded session on a best-effort basis, even if ctx is done.
func (s *Storage) abandon(ctx context.Context, session uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
	defer cancel()
	_ = s.closeSession(ctx, session)
}

// addWaiter registers the session of a Wait call so that Close can close it. It returns false if
// the Storage is closed.
func (s *Storage) addWaiter(session uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isClosed {
		s.waiting[session] = true
	}
	return !s.isClosed
}

func (s *Storage) removeWaiter(session uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.waiting, session)
}

// abandonLater closes a waiter's session in a goroutine that Close waits for. It returns true if
// the Storage is closed, in which case Close has handled the session.
func (s *Storage) abandonLater(ctx context.Context, session uint64) (closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isClosed {
		s.tasks.Go(func() { s.abandon(ctx, session) })
	}
	return s.isClosed
}
