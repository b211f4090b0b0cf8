package servecmd

import (
	"context"
	"errors"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/dustin/go-humanize"
	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/ctxtime"
)

// cgroupInterval is how often a server reads its cgroup's memory limit, which can change while it
// runs.
const cgroupInterval = 10 * time.Second

// followCgroup keeps Go's memory limit at 90% of the cgroup's until ctx is canceled, unless
// GOMEMLIMIT is set. The other 10% are for the binary and the kernel's buffers. floorBytes is the
// size of the heap floor, which Go counts and the kernel does not.
func followCgroup(ctx context.Context, read func() (uint64, error), floorBytes int, logger hclog.Logger) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	for current := uint64(0); ; {
		switch limit, err := read(); {
		case errors.Is(err, memlimit.ErrNoLimit) && current != 0:
			current = 0
			debug.SetMemoryLimit(math.MaxInt64)
			logger.Info("the cgroup no longer limits memory")
		case err != nil:
			logger.Trace("no memory limit from the cgroup", "error", err)
		case limit != current:
			current = limit
			debug.SetMemoryLimit(int64(limit/10*9) + int64(floorBytes))
			logger.Info("the Go memory limit follows the cgroup", "cgroup", humanize.IBytes(limit), "limit", humanize.IBytes(limit/10*9))
		}
		if !ctxtime.Wait(ctx, cgroupInterval) {
			return
		}
	}
}
