package sqlstate

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// The probe waits in a full pool. The check fails only if no other statement succeeds meanwhile.
func TestWatchedRows_Overload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probes := 0
		w := &watchedRows{probe: func() error {
			probes++
			time.Sleep(probeTimeout)
			return io.EOF
		}}
		check := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			return w.check(ctx)
		}
		_ = w.record(io.EOF)
		if err := check(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a success: got %v, want a timeout", err)
		}
		time.AfterFunc(time.Second, func() { _, _ = w.record(nil), w.record(io.EOF) })
		if err := check(); err != nil {
			t.Errorf("with a success between two failures: %v", err)
		}
		synctest.Sleep(probeTimeout)
		if probes != 1 {
			t.Errorf("got %d probes, want the checks to share one", probes)
		}
	})
}
