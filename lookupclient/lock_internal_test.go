package lookupclient

import (
	"context"
	"errors"
	"testing"
	"time"
)

// parent is a context that counts its live children.
type parent struct {
	context.Context
	done     chan struct{}
	children int
}

func (p *parent) Done() <-chan struct{} { return p.done }

// AfterFunc is called by package context for each child, which calls stop when it is canceled.
func (p *parent) AfterFunc(func()) (stop func() bool) {
	p.children++
	return func() bool {
		p.children--
		return true
	}
}

// An acquire that fails because the session already holds the lock leaks no context.
func TestTryAcquire_LeaksNoContext(t *testing.T) {
	now := func() time.Duration { return time.Second }
	p := &parent{Context: context.Background(), done: make(chan struct{})}
	s := &Session{now: now, lease: newIncarnation(p, 1, now, time.Second, time.Minute), claims: map[string]*Lock{"x": {}}}
	s.lease.ctx = p
	p.children = 0 // count only the contexts of locks
	for range 3 {
		if _, err := s.TryAcquire(t.Context(), "x", LockOptions{}); !errors.Is(err, ErrLockHeld) {
			t.Fatalf("TryAcquire: got %v, want %v", err, ErrLockHeld)
		}
	}
	if p.children != 0 {
		t.Errorf("%d contexts leaked, want 0", p.children)
	}
}
