package raftgroup_test

import (
	"context"
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
)

// A check finishes in time if it has no batch to share and its deadline is shorter than its delay.
func TestLeadershipCheck_ShortDeadline(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := l.Group.CheckLeadership(ctx, 500*time.Millisecond); err != nil {
			t.Error(err)
		}
	})
}

// A check that is canceled before it is proposed leaves nothing behind.
func TestLeadershipCheck_CancelLeaksNothing(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		for range 100 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Millisecond, cancel)
			if _, err := l.Group.CheckLeadership(ctx, 500*time.Millisecond); err == nil {
				t.Error("a canceled leadership check succeeded, want an error")
			}
		}
		if n := l.Group.ChecksWaiting(); n != 0 {
			t.Errorf("%d canceled leadership checks remain queued, want 0", n)
		}
	})
}
