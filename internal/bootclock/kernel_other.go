//go:build !linux

package bootclock

import (
	"context"
	"errors"
	"time"
)

// readKernel reads the monotonic clock. On a system where that clock stops during a suspension, a
// machine that runs a server or a member must not be suspended.
func readKernel() time.Duration { return time.Since(start) }

func sleepUntil(context.Context, time.Duration) error { return errors.ErrUnsupported }
