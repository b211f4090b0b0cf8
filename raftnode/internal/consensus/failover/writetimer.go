package failover

import (
	"sync"
	"time"
)

// WriteTimer measures the writes of the Raft log, of which one runs at a time. It reads no clock,
// and is safe for concurrent use.
type WriteTimer struct {
	slow   time.Duration // a write that takes this long is slow
	gapMax time.Duration // slow writes that are further apart do not add up
	begins chan struct{} // size one; signals the start of a write

	mu        sync.Mutex
	began     time.Time     // of the write in progress; zero if there is none
	last      time.Duration // duration of the last finished write
	total     time.Duration // of the latest series of slow writes
	totalEnds time.Time     // when that series last grew
}

// NewWriteTimer returns a WriteTimer for a group with the given election timeout.
func NewWriteTimer(election time.Duration) *WriteTimer {
	return &WriteTimer{slow: election / 5, gapMax: 2 * election, begins: make(chan struct{}, 1)}
}

// Begin records the start of a write.
func (w *WriteTimer) Begin(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = now
	if now.Sub(w.totalEnds) > w.gapMax {
		w.total = 0
	}
	select {
	case w.begins <- struct{}{}:
	default:
	}
}

// End records the end of the write.
func (w *WriteTimer) End(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last, w.began = now.Sub(w.began), (time.Time{})
	if w.last >= w.slow {
		w.total, w.totalEnds = w.total+w.last, now
	}
}

// SlowFor returns the total duration of the recent slow writes, including one in progress.
func (w *WriteTimer) SlowFor(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if running := w.runningLocked(now); running >= w.slow {
		return w.total + running
	}
	if now.Sub(w.totalEnds) > w.gapMax {
		return 0
	}
	return w.total
}

// Latest returns the duration of the last write, or of the one in progress if that is longer, and
// whether that is slow.
func (w *WriteTimer) Latest(now time.Time) (took time.Duration, slow bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took = max(w.last, w.runningLocked(now))
	return took, took >= w.slow
}

// IsWriting reports whether a write is in progress.
func (w *WriteTimer) IsWriting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.began.IsZero()
}

func (w *WriteTimer) runningLocked(now time.Time) time.Duration {
	if w.began.IsZero() {
		return 0
	}
	return now.Sub(w.began)
}
