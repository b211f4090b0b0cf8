package lookupclient

import (
	"context"
	"sync"
	"sync/atomic"
)

// leaseScope is the lifetime of an activation or a lock. It ends when it is canceled, or with its
// incarnation. It creates its context only on demand, because a context takes more memory than the
// rest of an idle activation.
type leaseScope struct {
	incarnation *incarnation
	mu          sync.Mutex            // serializes cancel and context
	cause       atomic.Pointer[error] // set by cancel, unless the incarnation ended first
	ctx         atomic.Pointer[scopeContext]
}

type scopeContext struct {
	leaseContext
	cancel context.CancelCauseFunc
}

// cancel ends the scope. Only the first cause is kept.
func (s *leaseScope) cancel(cause error) {
	if s.cause.Load() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.incarnation.ctx.Err() == nil {
		first := cause // escapes to the heap only on this path
		s.cause.CompareAndSwap(nil, &first)
	}
	if c := s.ctx.Load(); c != nil {
		c.cancel(cause)
	}
}

// endCause returns why the scope has ended, or nil. It reads the clock.
func (s *leaseScope) endCause() error {
	if s.incarnation.remaining() <= 0 {
		s.incarnation.cancel(ErrLeaseLost)
	}
	if cause := s.cause.Load(); cause != nil {
		return *cause
	}
	return context.Cause(s.incarnation.ctx)
}

// context returns a context that ends with the scope.
func (s *leaseScope) context() context.Context {
	if c := s.ctx.Load(); c != nil {
		return &c.leaseContext
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Load() == nil {
		parent, cause := s.incarnation.ctx, s.cause.Load()
		if cause != nil {
			parent = context.WithoutCancel(parent) // its later cause must not replace this one
		}
		ctx, cancel := context.WithCancelCause(parent)
		if cause != nil {
			cancel(*cause)
		}
		s.ctx.Store(&scopeContext{leaseContext{ctx, s.incarnation}, cancel})
	}
	return &s.ctx.Load().leaseContext
}
