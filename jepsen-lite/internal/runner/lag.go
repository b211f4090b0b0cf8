package runner

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// timingError is a failure of a run that a slow machine can cause.
type timingError struct{ error }

func (e timingError) Unwrap() error { return e.error }

// lagInterval is how long the lag monitor sleeps, and the shortest lag that it records.
const lagInterval = 10 * ms

// startLagMonitor records by how much the test process oversleeps, until stop is called. That process
// also forwards the frames of tier 3, so its lag delays every host.
func startLagMonitor(rec *history.Recorder) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var monitor sync.WaitGroup
	monitor.Go(func() {
		for begin := time.Now(); ctxtime.Wait(ctx, lagInterval); begin = time.Now() {
			if lag := time.Since(begin) - lagInterval; lag >= lagInterval {
				rec.Record(history.Event{Lag: &history.Lag{Took: int64(lag)}})
			}
		}
	})
	return func() {
		cancel()
		monitor.Wait()
	}
}
