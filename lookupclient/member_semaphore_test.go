package lookupclient_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

// If a member gets more orders than it can activate in time, those that it never attempted do not
// count as crashes.
func TestMember_MoreThanItCanActivateInTime_IsNoCrash(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		w.member("a", func(c *lookupclient.MemberConfig) {
			c.Kinds["cart"] = lookupclient.Kind{Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
				select {
				case <-time.After(2 * time.Second):
				case <-ctx.Done():
				}
				return ctx.Err()
			}}
		})
		c := w.client("client")
		left := carts(600)
		for round := 0; len(left) > 0; round++ {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			results, err := c.PlaceAll(ctx, left)
			cancel()
			if err != nil || round > 6 {
				t.Fatalf("%d are left after round %d: %v", len(left), round, err)
			}
			next := left[:0:0]
			for i, r := range results {
				if errors.Is(r.Err, lookupclient.ErrBlocked) {
					t.Fatalf("round %d: %v", round, r.Err)
				}
				if r.Err != nil {
					next = append(next, left[i])
				}
			}
			left = next
		}
	})
}
