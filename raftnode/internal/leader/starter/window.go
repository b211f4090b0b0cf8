package starter

import (
	"time"

	"github.com/berth/berth/placement"
)

// These bound how many identities of one kind are starting concurrently in the whole cluster.
const windowMin, WindowStart, windowMax = 4, 32, 8192

// window limits the concurrent starts of one kind, like a congestion window. Members often load
// from one database, so more starts only lengthen its queue until all of them time out. The window
// doubles while activations take little longer than they would without a queue, and shrinks if they
// come near their timeout or fail.
type window struct {
	size     int
	starting int                  // placements that have not settled
	quickest time.Duration        // the shortest time that one took to settle
	unqueued time.Duration        // the longest time that one took while the window had its minimum size
	timedOut bool                 // one has outlasted its timeout
	waiting  []placement.Identity // for their start, oldest first
}

// finish records a start that has ended after took. alone reports whether the window had its
// minimum size when the start began. timeout is the kind's confirmation timeout.
func (w *window) finish(settled, alone bool, took, timeout time.Duration) {
	w.starting--
	if settled && (w.quickest == 0 || took < w.quickest) {
		w.quickest = took
	}
	// Identities differ in size. If one is slow although so few are starting, a queue is not the cause.
	// That does not hold after a timeout, because the abandoned load may still be in the queue.
	w.timedOut = w.timedOut || took >= timeout
	if w.timedOut {
		w.unqueued = 0
	} else if settled && alone {
		w.unqueued = max(w.unqueued, took)
	}
	usual := max(w.quickest, w.unqueued)
	switch delay, slack := took-usual, timeout-usual; {
	case !settled || delay > slack/2:
		w.size = max(w.size-1, windowMin)
	case delay <= slack/4 && len(w.waiting) > 0:
		w.size = min(w.size+1, windowMax)
	}
}
