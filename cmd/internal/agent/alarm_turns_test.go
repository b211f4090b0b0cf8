package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// One stall of an event loop must not make the next burst run one at a time.
func TestAlarmTurns_ForgetsSlowCheckOnceIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slowChecks int64
		turns := newAlarmTurns(func() int64 { return slowChecks })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := turns.await(ctx, "cart"); err != nil {
			t.Fatal(err)
		}
		slowChecks++
		turns.finish("cart", true)

		for i := range alarmHooksBase {
			if err := turns.await(ctx, "cart"); err != nil {
				t.Fatalf("got %d turns, want %d", i, alarmHooksBase)
			}
		}
	})
}
