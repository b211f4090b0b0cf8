package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// LockRequest names a lock to acquire and the mode to acquire it in.
type LockRequest struct {
	Name string
	// Mode is the mode as the history records it. Options is the same mode for the client library.
	Mode    string
	Options lookupclient.LockOptions
}

// The locks that can have several holders. Book is a readers-writer lock that is usually acquired
// shared. Lanes is a semaphore.
const Book, Lanes = "book", "lanes"

// permits is the capacity of Lanes.
const permits = 2

// DrawLockRequest picks a holder's next lock at random. Usually it is one of the given locks, in
// exclusive mode. Otherwise it is [Book] or [Lanes], with suffix appended to the name.
func DrawLockRequest(r *rand.Rand, exclusive []string, suffix string) LockRequest {
	switch n := r.IntN(40); {
	case n < 1:
		return LockRequest{Name: Book + suffix, Mode: history.Exclusive}
	case n < 4:
		return LockRequest{Book + suffix, history.Shared, lookupclient.LockOptions{Mode: placement.LockShared}}
	case n < 7:
		return LockRequest{Lanes + suffix, history.Semaphore, lookupclient.LockOptions{Mode: placement.LockPermit, Permits: permits}}
	}
	return LockRequest{Name: exclusive[r.IntN(len(exclusive))], Mode: history.Exclusive}
}

// Holding is a lock that a caller has acquired.
type Holding struct {
	*lookupclient.Lock
	LockRequest
	// By is the client name under which the acquisition was recorded.
	By string

	session uint64
}

// Acquire waits for a lock in session s until ctx is done, and records the operation.
func (c *Caller) Acquire(ctx context.Context, s *lookupclient.Session, x LockRequest) (*Holding, error) {
	h := &Holding{LockRequest: x, By: c.currentName(), session: uint64(s.ID())}
	op := c.invoke(history.Call{F: history.Acquire, Lock: x.Name, Session: h.session, Mode: x.Mode, Permits: x.Options.Permits})
	var err error
	if h.Lock, err = s.Acquire(ctx, x.Name, x.Options); err != nil {
		c.recordError(op, err, false)
		return nil, err
	}
	c.Journal.Record(history.Event{OK: &history.Answer{Op: op, Session: h.session, Token: uint64(h.Token), Held: true}})
	return h, nil
}

// Release releases a lock and records the operation. Call it for a lost lock too: that frees a lock
// that was broken.
func (c *Caller) Release(ctx context.Context, h *Holding) error {
	op := c.invoke(history.Call{F: history.Release, Lock: h.LockRequest.Name, Session: h.session, Token: uint64(h.Token)})
	if err := h.Lock.Release(ctx); err != nil {
		c.recordError(op, err, false)
		return err
	}
	c.Journal.Record(history.Event{OK: &history.Answer{Op: op, Session: h.session, Token: uint64(h.Token)}})
	return nil
}

// Break force-releases a lock and records the operation. The cluster grants the lock again once no
// previous holder can still consider it held. A lock without holders is not a failure.
func (c *Caller) Break(ctx context.Context, api apiv1.LocksClient, name string) {
	retry := c.newRequest()
	op := c.invoke(history.Call{F: history.Break, Lock: name, Request: retry.RequestId})
	resp, err := api.BreakLock(ctx, &apiv1.BreakLockRequest{Name: name, Retry: retry})
	switch {
	case err == nil:
		c.Journal.Record(history.Event{OK: &history.Answer{Op: op, Changed: resp.Changed, Read: readOf(resp.Read)}})
	case errors.Is(err, lookupclient.ErrLockNotFound):
		c.Journal.Record(history.Event{OK: &history.Answer{Op: op, Reason: string(apiv1.ReasonLockNotFound)}})
	default:
		c.recordError(op, err, false)
	}
}

// Contender acquires one lock after another and holds each while Use runs. It is not safe for
// concurrent use.
type Contender struct {
	*Caller
	// Client and Session are used to open a new session whenever the previous one has ended.
	Client  *lookupclient.Client
	Session lookupclient.SessionConfig
	// Opened, if not nil, is called each time a session has been opened.
	Opened func()
	// Want returns the next lock to acquire.
	Want func() LockRequest
	// Use runs while the lock is held. ctx is the context of Run.
	Use func(ctx context.Context, h *Holding)
	// Rest runs between two locks.
	Rest func(ctx context.Context)

	timeout time.Duration // if set, it replaces acquireTimeout and releaseTimeout for locks
	wait    time.Duration // if set, it replaces both timeout and acquireTimeout for acquiring a lock
}

// Timeouts for acquiring a lock, releasing it, and closing a session.
const acquireTimeout, releaseTimeout, closeTimeout = 5 * time.Second, 5 * time.Second, time.Second

// Run acquires, uses and releases locks until ctx is done.
func (c *Contender) Run(ctx context.Context) {
	for ctx.Err() == nil {
		openCtx, cancel := context.WithTimeout(ctx, acquireTimeout)
		s, err := c.Client.OpenSession(openCtx, c.Session)
		cancel()
		if err != nil {
			ctxtime.Sleep(ctx, c.randomDuration(time.Second))
			continue
		}
		if c.Opened != nil {
			c.Opened()
		}
		for ctx.Err() == nil && s.Context().Err() == nil && c.holdOnce(ctx, s) {
			c.Rest(ctx)
		}
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		_ = s.Close(closeCtx) // on failure, the locks are freed when the lease expires
		cancel()
	}
}

// holdOnce acquires, uses and releases one lock. It returns false if the session may still hold a
// lock and must be closed: if Acquire failed with ErrLockHeld, or if Release failed.
func (c *Contender) holdOnce(ctx context.Context, s *lookupclient.Session) bool {
	callCtx, cancel := context.WithTimeout(ctx, cmp.Or(c.wait, c.timeout, acquireTimeout))
	h, err := c.Acquire(callCtx, s, c.Want())
	cancel()
	if err != nil {
		return !errors.Is(err, lookupclient.ErrLockHeld)
	}
	c.Use(ctx, h)
	releaseCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(c.timeout, releaseTimeout))
	defer cancel()
	err = c.Release(releaseCtx, h)
	return err == nil || errors.Is(err, lookupclient.ErrLockLost)
}
