package workload

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAtFixedRate_CallsHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 1050*time.Millisecond)
		defer cancel()
		var calls atomic.Int32
		atFixedRate(ctx, 100*time.Millisecond, func(int) {
			<-ctx.Done()
			calls.Add(1)
		})
		if calls.Load() != 10 {
			t.Errorf("got %d calls, want 10", calls.Load())
		}
	})
}
