//go:build system && linux

package balancers

import (
	"sync"
	"testing"
	"time"
)

// lagMeter measures how late the timers of this process fire.
type lagMeter struct {
	mu             sync.Mutex
	since          time.Time
	total, longest time.Duration
}

// startLagMeter returns a meter that runs until the test ends.
func startLagMeter(t *testing.T) *lagMeter {
	const interval, tolerance = 20 * time.Millisecond, 5 * time.Millisecond
	m := &lagMeter{since: time.Now()}
	go func() {
		for t.Context().Err() == nil {
			begin := time.Now()
			time.Sleep(interval)
			if lag := time.Since(begin) - interval; lag > tolerance {
				m.mu.Lock()
				m.total += lag
				m.longest = max(m.longest, lag)
				m.mu.Unlock()
			}
		}
	}()
	return m
}

// wasSlow reports whether the machine has held up this process since the last call: for 200ms at a
// time, or for a tenth of the time.
func (m *lagMeter) wasSlow() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	slow := m.longest >= 200*time.Millisecond || m.total > time.Since(m.since)/10
	m.since, m.total, m.longest = time.Now(), 0, 0
	return slow
}
