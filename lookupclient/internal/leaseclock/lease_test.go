package leaseclock

import (
	"context"
	"testing"
	"time"
)

func TestLease_Remaining(t *testing.T) {
	now := 12 * time.Second
	l := New(t.Context(), 1, func() time.Duration { return now }, 10*time.Second, 5*time.Second)
	check := func(step string, want time.Duration) {
		if got := l.Remaining(); got != want {
			t.Errorf("%s: got %v, want %v", step, got, want)
		}
	}
	check("counted from the request", 3*time.Second)
	l.Extend(11*time.Second, 5*time.Second)
	check("renewed", 4*time.Second)
	l.Extend(10*time.Second, 5*time.Second)
	check("late response to an older request", 4*time.Second)
	now = 9 * time.Second
	check("clock jumped back", 0)
	if ctx := l.WithClock(l.Context()); ctx.Err() == nil || context.Cause(ctx) != ErrLost {
		t.Errorf("the context's cause is %v, want %v", context.Cause(ctx), ErrLost)
	}
	now = 12 * time.Second
	l.Extend(now, time.Hour)
	check("renewed after its end", 0)
}
