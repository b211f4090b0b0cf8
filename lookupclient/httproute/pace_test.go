package httproute

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPaceMonitor(t *testing.T) {
	for name, test := range map[string]struct {
		bytesPerSecond     int
		delaysOthers, want bool
	}{
		"stalls":            {0, true, true},
		"trickles":          {paceBytes / 6, true, true},
		"keeps pace":        {paceBytes / 4, true, false},
		"delays no request": {0, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var m paceMonitor
			var expired atomic.Bool
			m.start(5*time.Second, func() bool { return test.delaysOthers }, func() { expired.Store(true) })
			m.record(100 * paceBytes) // a fast start earns no credit
			for range 60 {
				time.Sleep(time.Second)
				m.record(test.bytesPerSecond)
			}
			m.stop()
			time.Sleep(time.Minute)
			if got := expired.Load(); got != test.want {
				t.Errorf("%s: got expired %t, want %t", name, got, test.want)
			}
		})
	}
}
