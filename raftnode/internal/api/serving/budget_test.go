package serving

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBudget_ReservesMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct{ given, want time.Duration }{
			{0, budgetDefault}, {10 * time.Second, 10*time.Second - BudgetMargin}, {time.Hour, BudgetMax - BudgetMargin},
			{100 * time.Millisecond, 75 * time.Millisecond}, {4 * time.Millisecond, 3 * time.Millisecond}, {-time.Second, 0},
		} {
			ctx, cancel := t.Context(), func() {}
			if tt.given != 0 {
				ctx, cancel = context.WithTimeout(ctx, tt.given)
			}
			inner, end := WithBudget(ctx, BudgetMargin)
			at, ok := inner.Deadline()
			if got := max(0, time.Until(at)); !ok || got != tt.want {
				t.Errorf("of %v a call has %v, want %v", tt.given, got, tt.want)
			}
			end()
			cancel()
		}
	})
}
