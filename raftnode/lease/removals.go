package lease

import (
	"slices"
	"time"
)

// Grace is how long a lagging holder may delay a removal before the leader stops renewing its
// lease. With a shorter value, a garbage collection or disk stall would cost a holder its lease.
// With a longer one, every removal would wait longer for one slow server.
const Grace = 200 * time.Millisecond

// pendingRemovals tracks the removals above the barrier and when this server published them.
// Removals within Grace/4 share one mark, and there are at most marksMax marks, so the cost does
// not depend on the number of removals.
type pendingRemovals struct{ marks []mark } // ascending by index and time

// mark covers all removals since the previous mark.
type mark struct {
	index uint64  // index of the latest removal
	at    Instant // when the earliest removal was published
}

// marksMax marks cover about three seconds. After that, new removals join the last mark and appear
// to have waited longer than they have.
const marksMax = 64

// add records a removal.
func (r *pendingRemovals) add(index uint64, now Instant) {
	if n := len(r.marks); n > 0 {
		last := &r.marks[n-1]
		if index <= last.index {
			return
		}
		if n == marksMax || now < last.at.Add(Grace/4) {
			last.index = index
			return
		}
	}
	r.marks = append(r.marks, mark{index, now})
}

// dropThrough discards the marks at or below the barrier.
func (r *pendingRemovals) dropThrough(barrier uint64) {
	n := 0
	for n < len(r.marks) && r.marks[n].index <= barrier {
		n++
	}
	r.marks = slices.Delete(r.marks, 0, n)
}

// overdue returns the index of the latest removal that has waited longer than Grace, or zero if
// there is none.
func (r *pendingRemovals) overdue(now Instant) (index uint64) {
	for _, m := range r.marks {
		if now <= m.at.Add(Grace) {
			break
		}
		index = m.index
	}
	return index
}

// oldestWait returns how long the oldest removal has waited.
func (r *pendingRemovals) oldestWait(now Instant) time.Duration {
	if len(r.marks) == 0 {
		return 0
	}
	return max(0, now.Sub(r.marks[0].at))
}

// shiftBack moves all stored instants earlier by the given duration.
func (r *pendingRemovals) shiftBack(by time.Duration) {
	for i := range r.marks {
		r.marks[i].at = r.marks[i].at.Add(-by)
	}
}
