// Package ctxtime provides sleeps that a context can interrupt, for polling loops and backoff.
//
// Use [Wait] if the caller must stop when the context is done. [Sleep] does not call the context's
// Err method, which can have effects: on an activation's context it checks the lease.
package ctxtime

import (
	"context"
	"time"
)

// Sleep returns when d has passed or ctx is done.
func Sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// Wait is like [Sleep], and then reports whether ctx is still live.
func Wait(ctx context.Context, d time.Duration) bool {
	Sleep(ctx, d)
	return ctx.Err() == nil
}
