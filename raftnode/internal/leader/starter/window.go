package starter

import (
	"math/rand/v2"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// These bound how many identities of one kind are starting concurrently in the whole cluster.
const windowMin, WindowStart, windowMax = 4, 32, 8192

// newestMax is how many of a window's starts may go to the identities that were enqueued last.
const newestMax = windowMin / 2

// window limits the concurrent starts of one kind, like a congestion window. Members often load
// from one database, so more starts only lengthen its queue until all of them time out. The window
// doubles while activations take little longer than they would without a queue, and shrinks if they
// come near their timeout or fail. A load that hangs is no sign of a queue, and does not shrink it.
type window struct {
	size     int
	starting int                  // placements that have not settled
	newest   int                  // those of them that take chose as the newest
	slowest  time.Duration        // the longest time that one took to settle
	quickest time.Duration        // the shortest time that one took to settle
	unqueued time.Duration        // the longest time that one took while the window had its minimum size
	timedOut bool                 // one has outlasted its timeout
	waiting  []placement.Identity // for their start; the newest are at the end
	latest   lease.Instant        // the latest beginning of a start that has settled
}

// take removes a waiting identity, and reports whether it chose the newest.
//
// Most choices are random. Neighboring keys often belong to one tenant, and would fill the window
// together if that tenant's loads hang. But once only such identities are left, a random choice would
// rarely find a healthy one that arrives later, so a few starts go to the newest.
func (w *window) take(random *rand.Rand) (id placement.Identity, newest bool) {
	if last := len(w.waiting) - 1; w.newest < newestMax {
		id = w.waiting[last]
		w.waiting = w.waiting[:last]
		return id, true
	}
	i := random.IntN(len(w.waiting))
	id = w.waiting[i]
	w.waiting[i] = w.waiting[0]
	w.waiting = w.waiting[1:]
	return id, false
}

// begin records a start.
func (w *window) begin(a attempt) {
	w.starting++
	if a.newest {
		w.newest++
	}
}

// hasHung reports whether a start that has not settled has timed out by itself, and not in a queue.
// No load may have been slow, and either the window had its minimum size, or a start that began no
// earlier has settled.
func (w *window) hasHung(a attempt, took, timeout time.Duration) bool {
	noQueue := w.slowest <= timeout/4 && (a.alone || a.at <= w.latest)
	return took >= timeout && noQueue
}

// finish records a start that has ended or timed out. timeout is the kind's confirmation timeout.
func (w *window) finish(a attempt, settled bool, now lease.Instant, timeout time.Duration) {
	w.starting--
	if a.newest {
		w.newest--
	}
	took := now.Sub(a.at)
	switch {
	case settled:
		w.latest = max(w.latest, a.at)
		w.slowest = max(w.slowest, took)
	case a.last == succeeded && w.hasHung(a, took, timeout):
		// Only a start shows whether a load hangs, so a small window would keep the healthy
		// identities waiting. Those that have failed before have their own window, which does shrink.
		w.size = max(w.size, WindowStart)
		return
	case a.at < w.latest:
		return // a later start has settled, so this one did not fail in a queue
	}
	if settled && (w.quickest == 0 || took < w.quickest) {
		w.quickest = took
	}
	// Identities differ in size. If one is slow although so few are starting, a queue is not the cause.
	// That does not hold after a timeout, because the abandoned load may still be in the queue.
	w.timedOut = w.timedOut || took >= timeout
	if w.timedOut {
		w.unqueued = 0
	} else if settled && a.alone {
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
