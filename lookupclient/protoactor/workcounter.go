package protoactor

import (
	"sync/atomic"
	"time"
)

// workCounter counts the operations that a shutdown waits for. The zero value is ready to use.
type workCounter struct {
	count  atomic.Int64
	closed atomic.Bool
}

// begin reports whether an operation may begin. If so, the caller must call end.
func (w *workCounter) begin() bool {
	w.count.Add(1)
	if w.closed.Load() {
		w.end()
		return false
	}
	return true
}

func (w *workCounter) end() { w.count.Add(-1) }

// drain rejects new operations, and waits until the others have ended or the deadline has passed.
func (w *workCounter) drain(deadline time.Time) {
	w.closed.Store(true)
	for w.count.Load() > 0 && time.Now().Before(deadline) {
		time.Sleep(5 * time.Millisecond)
	}
}
