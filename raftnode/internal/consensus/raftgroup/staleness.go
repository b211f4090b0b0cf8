package raftgroup

import (
	"sync"
	"time"

	"github.com/berth/berth/raftnode/lease"
)

// stalenessTracker bounds the age of this server's state. Each point states that a log index
// includes every write acknowledged before some instant, so a view with that index is no older than
// that instant. Only the local clock is involved.
type stalenessTracker struct {
	mu      sync.Mutex
	points  []freshnessPoint // ascending in both index and time
	reached int              // how many points are known to be published
}

type freshnessPoint struct {
	index uint64
	at    lease.Instant
}

// freshnessPointsMax is how many points are retained. On a lagging server, a new point replaces the
// newest one.
const freshnessPointsMax = 64

// record adds a point. It drops one that arrives out of order, because a newer point is stronger.
// published is the index of the current view. Points up to it are evicted first, because lag needs
// the oldest one beyond it.
func (f *stalenessTracker) record(index uint64, at lease.Instant, published uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceLocked(published)
	n := len(f.points)
	if n > 0 {
		last := f.points[n-1]
		if at <= last.at {
			return
		}
		index = max(index, last.index)
	}
	switch {
	case n < freshnessPointsMax:
	case f.reached > 1:
		f.points, f.reached = append(f.points[:0], f.points[1:]...), f.reached-1
	default:
		f.points = f.points[:n-1]
	}
	f.points = append(f.points, freshnessPoint{index, at})
}

// advanceLocked counts the points up to the index published as reached.
func (f *stalenessTracker) advanceLocked(published uint64) {
	for f.reached < len(f.points) && f.points[f.reached].index <= published {
		f.reached++
	}
}

// age returns an upper bound on the age of the view at index published, or false if there is none.
// It skips points beyond that index, which another caller with a newer view may have counted as
// reached.
func (f *stalenessTracker) age(published uint64, now lease.Instant) (time.Duration, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceLocked(published)
	n := f.reached
	for n > 0 && f.points[n-1].index > published {
		n--
	}
	if n == 0 {
		return 0, false
	}
	return max(0, now.Sub(f.points[n-1].at)), true
}

// lag returns the age of the oldest point beyond the index published, or zero if there is none.
func (f *stalenessTracker) lag(published uint64, now lease.Instant) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.points {
		if p.index > published {
			return max(0, now.Sub(p.at))
		}
	}
	return 0
}
