package runner

import (
	"errors"
	"testing"
	"time"
)

// Delays while the test process itself was paused must not be blamed on the cluster.
func TestStandstill_ExceedsLimit(t *testing.T) {
	if err := checkStall(maxStall); err != nil {
		t.Error(err)
	}
	if err := checkStall(maxStall + time.Second); !errors.Is(err, ErrStandstill) {
		t.Errorf("%v, want ErrStandstill", err)
	}
}
