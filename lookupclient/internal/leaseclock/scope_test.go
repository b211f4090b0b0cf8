package leaseclock

import (
	"context"
	"errors"
	"testing"
	"time"
)

var errReleased, errClosed = errors.New("released"), errors.New("closed")

// The first cause wins, wherever the context is created among the two ends.
func TestScope(t *testing.T) {
	for steps, want := range map[string]error{
		"x": nil, "xc": errReleased, "cx": errReleased, "xi": errClosed, "ix": errClosed, "cix": errReleased, "icx": errClosed,
		"xci": errReleased, "xic": errClosed, "xe": ErrLost, "ex": ErrLost, "cex": errReleased,
	} {
		now := time.Duration(0)
		s := &Scope{Lease: New(t.Context(), 1, func() time.Duration { return now }, 0, time.Second)}
		var ctx context.Context
		for _, step := range steps {
			switch step {
			case 'x':
				ctx = s.Context()
			case 'c':
				s.Cancel(errReleased)
			case 'i':
				s.Lease.cancel(errClosed)
			case 'e':
				now = time.Hour // the lease expires
			}
		}
		if got := s.Cause(); got != want || context.Cause(ctx) != want || ctx != s.Context() {
			t.Errorf("%s: the cause is %v and the context's %v, want %v", steps, got, context.Cause(ctx), want)
		}
	}
}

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

// A scope that is never used, as after a failed acquire, needs no Cancel.
func TestScope_LeaksNoContext(t *testing.T) {
	p := &parent{Context: context.Background(), done: make(chan struct{})}
	s := &Scope{Lease: New(t.Context(), 1, func() time.Duration { return 0 }, 0, time.Minute)}
	s.Lease.ctx = p
	check := func(step string, want int) {
		if p.children != want {
			t.Errorf("after %s: %d contexts, want %d", step, p.children, want)
		}
	}
	_ = s.Cause()
	check("Cause", 0)
	s.Context()
	check("Context", 1)
	s.Cancel(errReleased)
	check("Cancel", 0)
}
