package httproute

import (
	"fmt"
	"os"
	"sync"
	"time"
)

const (
	// paceBytes is how much a client must transfer in each period in which it delays other requests.
	paceBytes = 128 << 10
	// paceSamples is how often a monitor checks in one period.
	paceSamples = 10
)

var errClientTooSlow = fmt.Errorf("the client is too slow, and other requests wait for its turn: %w", os.ErrDeadlineExceeded)

// paceMonitor takes the turn of a serial kind from a client that stalls or trickles. Buffers cannot
// cover every case: a body may be of any size, or its client may wait for the handler.
type paceMonitor struct {
	mu     sync.Mutex
	timer  *time.Timer // nil unless the monitor runs
	bytes  int         // transferred in this period
	delays int         // samples of this period in which the client delayed others
}

// start calls expire once delaysOthers has been true for a period in all, during which the client
// has transferred less than paceBytes.
func (m *paceMonitor) start(period time.Duration, delaysOthers func() bool, expire func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	interval := period / paceSamples
	m.timer = time.AfterFunc(interval, func() {
		if m.sample(delaysOthers(), interval) {
			expire()
		}
	})
}

// sample reports whether the period has expired, and otherwise schedules the next sample.
func (m *paceMonitor) sample(delayed bool, interval time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timer == nil {
		return false
	}
	if delayed {
		m.delays++
	}
	if m.delays == paceSamples {
		return true
	}
	m.timer.Reset(interval)
	return false
}

// record counts n bytes that the client has sent or received. m may be nil.
func (m *paceMonitor) record(n int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes += n
	if m.bytes >= paceBytes {
		m.bytes, m.delays = 0, 0
	}
}

func (m *paceMonitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timer.Stop()
	m.timer = nil
}
