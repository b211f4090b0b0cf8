package lookupclient

import (
	"context"
	"testing"
	"time"
)

// The first cause wins, wherever the context is created among the two ends.
func TestLeaseScope(t *testing.T) {
	for steps, want := range map[string]error{
		"x": nil, "xc": ErrReleased, "cx": ErrReleased, "xi": ErrClosed, "ix": ErrClosed, "cix": ErrReleased, "icx": ErrClosed,
		"xci": ErrReleased, "xic": ErrClosed, "xe": ErrLeaseLost, "ex": ErrLeaseLost, "cex": ErrReleased,
	} {
		now := time.Duration(0)
		s := &leaseScope{incarnation: newIncarnation(t.Context(), 1, func() time.Duration { return now }, 0, time.Second)}
		var ctx context.Context
		for _, step := range steps {
			switch step {
			case 'x':
				ctx = s.context()
			case 'c':
				s.cancel(ErrReleased)
			case 'i':
				s.incarnation.cancel(ErrClosed)
			case 'e':
				now = time.Hour // the lease expires
			}
		}
		if got := s.endCause(); got != want || context.Cause(ctx) != want || ctx != s.context() {
			t.Errorf("%s: the cause is %v and the context's %v, want %v", steps, got, context.Cause(ctx), want)
		}
	}
}
