package bootclock

import (
	"context"
	"testing"
	"time"
)

func TestSleepUntil(t *testing.T) {
	for _, d := range []time.Duration{-time.Hour, 20 * time.Millisecond} {
		at := Now() + d
		if err := SleepUntil(t.Context(), at); err != nil {
			t.Errorf("sleep of %v: %v", d, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := SleepUntil(ctx, Now()+time.Hour); err != nil || ctx.Err() == nil {
		t.Errorf("sleep of an hour: got %v with the context's error %v, want it to end with the context", err, ctx.Err())
	}
}
