package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// One stall of an event loop must not make the next burst run one at a time.
func TestAlarmHookLimiter_ForgetsSlowCheckOnceIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slowChecks int64
		limiter := newAlarmHookLimiter(func() int64 { return slowChecks })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := limiter.await(ctx, "cart"); err != nil {
			t.Fatal(err)
		}
		slowChecks++
		limiter.finish("cart", true)

		for i := range alarmHooksBase {
			if err := limiter.await(ctx, "cart"); err != nil {
				t.Fatalf("got %d slots, want %d", i, alarmHooksBase)
			}
		}
	})
}
