package lookupclient

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient/internal/lazyctx"
)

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
