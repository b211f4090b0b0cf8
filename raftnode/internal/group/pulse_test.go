package group_test

import (
	"context"
	"testing"
	"time"
)

// A pulse finishes in time if there is no batch to share and its deadline is shorter than its
// delay.
func TestGroup_Pulse_CallerHasLittleTime_IsInTime(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := l.group.CheckLeadership(ctx, 500*time.Millisecond); err != nil {
			t.Error(err)
		}
	})
}

// A pulse that is canceled before it is proposed leaves nothing behind.
func TestGroup_Pulse_GivenUp_IsForgotten(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		for range 100 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Millisecond, cancel)
			if _, err := l.group.CheckLeadership(ctx, 500*time.Millisecond); err == nil {
				t.Error("a pulse that was given up was proposed")
			}
		}
		if n := l.group.PulsesWaiting(); n != 0 {
			t.Errorf("%d pulses wait for which nobody does", n)
		}
	})
}
