// Package lazyctx has contexts that are derived from their parent on first use. Timers and
// cancellation links are a large part of the cost of routing a request, and many requests never wait.
// The contexts of Reach and of a member's handlers are built on it.
package lazyctx

import (
	"context"
	"sync"
	"time"
)

// Context derives a context from its parent only when a caller waits for it or it ends. The type
// that embeds it sets Parent and Source, and provides Err, which must notice its own reason to end.
type Context struct {
	Parent context.Context
	Source Source

	mu            sync.Mutex
	derived       context.Context // nil until it is needed
	cancelDerived context.CancelCauseFunc
	closed        bool
}

// Source makes the context that a Context stands for.
type Source interface {
	Derive(parent context.Context) (context.Context, context.CancelCauseFunc)
}

func (c *Context) Deadline() (time.Time, bool) { return c.Parent.Deadline() }
func (c *Context) Done() <-chan struct{}       { return c.Current(true).Done() }
func (c *Context) Value(key any) any           { return c.Current(false).Value(key) }

// Current returns the derived context if it exists or is needed, and otherwise the parent.
func (c *Context) Current(needed bool) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.derived == nil {
		if !needed && !c.closed {
			return c.Parent
		}
		c.derived, c.cancelDerived = c.Source.Derive(c.Parent)
		if c.closed {
			c.cancelDerived(nil)
		}
	}
	return c.derived
}

// Cancel cancels the context with a cause.
func (c *Context) Cancel(cause error) {
	c.Current(true)
	c.cancelDerived(cause)
}

// Close cancels the context without deriving it.
func (c *Context) Close() {
	c.mu.Lock()
	c.closed = true
	cancel := c.cancelDerived
	c.mu.Unlock()
	if cancel != nil {
		cancel(nil)
	}
}

// IsClosed reports whether Close was called.
func (c *Context) IsClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Timeout is a Context with a deadline, for a parent that has none.
type Timeout struct {
	Context
	deadline time.Time
}

// WithTimeout returns a context that ends after timeout. The caller must close it.
func WithTimeout(parent context.Context, timeout time.Duration) *Timeout {
	c := &Timeout{deadline: time.Now().Add(timeout)}
	c.Parent, c.Source = parent, c
	return c
}

func (c *Timeout) Deadline() (time.Time, bool) { return c.deadline, true }
func (c *Timeout) Err() error                  { return c.Current(time.Until(c.deadline) <= 0).Err() }

func (c *Timeout) Derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithDeadline(parent, c.deadline)
	return ctx, func(error) { cancel() }
}
