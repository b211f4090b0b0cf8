package sim

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdog(t *testing.T) {
	const period, runLength = 5 * time.Minute, 22 * time.Minute
	for name, c := range map[string]struct {
		cpuPercent time.Duration
		progresses time.Duration // for how long
		wantExpiry time.Duration
	}{
		"starved":               {1, runLength, 0},
		"blocked":               {0, 0, period},
		"starved, then blocked": {1, 7 * time.Minute, 3 * period},
		"endless":               {100, runLength, period},
		"endless and starved":   {20, runLength, 3 * period},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				var expiry atomic.Int64
				d := &watchdog{
					period:  period,
					cpuTime: func() time.Duration { return time.Hour + time.Since(begin)*c.cpuPercent/100 },
					expire:  func(after time.Duration) { expiry.Store(int64(after)) },
				}
				d.start()
				for time.Since(begin) < c.progresses {
					d.noteProgress()
					time.Sleep(time.Second)
				}
				time.Sleep(runLength - c.progresses)
				d.stop()
				time.Sleep(3 * period) // a stopped watchdog must not expire
				if got := time.Duration(expiry.Load()); got != c.wantExpiry {
					t.Errorf("got expiry after %v, want %v", got, c.wantExpiry)
				}
			})
		})
	}
}
