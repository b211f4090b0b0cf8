package starter

import (
	"math/rand/v2"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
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
	waiting  []placement.Identity // for their start
	latest   lease.Instant        // the latest beginning of a start that has settled
}

// take removes a random waiting identity. Neighboring keys often belong to one tenant, and would fill
// the window together if that tenant's loads hang.
func (w *window) take(random *rand.Rand) placement.Identity {
	i, last := random.IntN(len(w.waiting)), len(w.waiting)-1
	id := w.waiting[i]
	w.waiting[i] = w.waiting[last]
	w.waiting = w.waiting[:last]
	return id
}

// finish records a start that has ended or timed out. timeout is the kind's confirmation timeout.
func (w *window) finish(a attempt, settled bool, now lease.Instant, timeout time.Duration) {
	w.starting--
	if settled {
		w.latest = max(w.latest, a.at)
	} else if a.at < w.latest {
		return // a later start has settled, so this one did not fail in a queue
	}
	took := now.Sub(a.at)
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
