package leaseclock

import (
	"context"
	"sync"
	"sync/atomic"
)

// Scope is the lifetime of an activation or a lock. It ends when it is canceled, or with its
// lease. It creates its context only on demand, because a context takes more memory than the
// rest of an idle activation.
type Scope struct {
	// Lease must be set before the first use.
	Lease *Lease

	mu    sync.Mutex            // serializes Cancel and Context
	cause atomic.Pointer[error] // set by Cancel, unless the lease ended first
	ctx   atomic.Pointer[scopeContext]
}

type scopeContext struct {
	leaseContext
	cancel context.CancelCauseFunc
}

// Cancel ends the scope. Only the first cause is kept.
func (s *Scope) Cancel(cause error) {
	if s.cause.Load() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Lease.ctx.Err() == nil {
		first := cause // escapes to the heap only on this path
		s.cause.CompareAndSwap(nil, &first)
	}
	if c := s.ctx.Load(); c != nil {
		c.cancel(cause)
	}
}

// Cause returns why the scope has ended, or nil. It reads the clock.
func (s *Scope) Cause() error {
	s.Lease.EndIfExpired()
	if cause := s.cause.Load(); cause != nil {
		return *cause
	}
	return context.Cause(s.Lease.ctx)
}

// Context returns a context that ends with the scope.
func (s *Scope) Context() context.Context {
	if c := s.ctx.Load(); c != nil {
		return &c.leaseContext
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Load() == nil {
		parent, cause := s.Lease.ctx, s.cause.Load()
		if cause != nil {
			parent = context.WithoutCancel(parent) // its later cause must not replace this one
		}
		ctx, cancel := context.WithCancelCause(parent)
		if cause != nil {
			cancel(*cause)
		}
		s.ctx.Store(&scopeContext{leaseContext{ctx, s.Lease}, cancel})
	}
	return &s.ctx.Load().leaseContext
}
