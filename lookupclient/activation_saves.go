package lookupclient

import (
	"sync"
	"time"
)

// This file estimates how long the activations would need to save their state, if the member stopped them all
// now. A hand-over postpones those saves. But Kind.Deactivate may save only while the lease lasts, and the
// servers that renew the lease can fail at any moment. So the member ends a hand-over if the estimate gets
// too long.

// saveTimes measures the two steps that an activation of one kind needs in order to save: its running
// handlers must return, and then Kind.Deactivate must run. It is safe for concurrent use.
type saveTimes struct {
	longestHandler, longestSave recentMaximum

	mu        sync.Mutex
	remaining int           // activations that have yet to save; zero or less until the hand-over begins
	calls     int           // calls of Deactivate since the hand-over began
	took      time.Duration // the total duration of those calls
}

func (s *saveTimes) recordHandler(began time.Time) { s.longestHandler.add(time.Since(began)) }

func (s *saveTimes) recordSave(began time.Time) {
	took := time.Since(began)
	s.longestSave.add(took)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remaining--
	s.calls++
	s.took += took
}

// begin starts to measure the saves of a hand-over.
func (s *saveTimes) begin(activations int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remaining, s.calls, s.took = activations, 0, 0
}

// estimate returns the time until the last save would finish, if the stops began now. slots is how many calls
// of Deactivate run concurrently, and paced is the time over which LeaveRate spreads the stops.
//
// For example, 1,000 saves of 20ms in 64 slots need 16 rounds, so the last save begins after 300ms. That save
// may be the slowest one, and may first have to wait for the slowest handler.
func (s *saveTimes) estimate(slots int, paced time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.remaining <= 0 {
		return 0
	}
	mean := s.took / time.Duration(max(1, s.calls))
	earlierRounds := time.Duration((s.remaining - 1) / slots)
	lastBegins := max(earlierRounds*mean, paced)
	return lastBegins + s.longestHandler.get() + max(mean, s.longestSave.get())
}

// measureSaves starts to measure the kinds that have a Deactivate. No activation may exist yet.
func (t *activationTable) measureSaves() {
	for _, k := range t.kinds {
		if k.Deactivate != nil {
			k.saves = &saveTimes{}
		}
	}
}

// countUnsaved records, for each measured kind, how many activations have yet to save.
func (t *activationTable) countUnsaved() {
	counts := map[*saveTimes]int{}
	for _, a := range t.activations {
		if a.kind.saves != nil {
			counts[a.kind.saves]++
		}
	}
	for saves, n := range counts {
		saves.begin(n)
	}
}

// estimateSaves returns how long Leave would need until the last save, or zero if no activation has to save.
// paced is the time over which LeaveRate would spread the stops. Kinds save concurrently, so the slowest kind
// decides. The estimate adds 50%, because a database is slower when all activations save together.
func (t *activationTable) estimateSaves(paced time.Duration) time.Duration {
	var longest time.Duration
	for _, k := range t.kinds {
		if k.saves != nil {
			longest = max(longest, k.saves.estimate(k.MaxActivating, paced))
		}
	}
	return longest * 3 / 2
}

const (
	// maximumPeriod is the period of a recentMaximum, which discards a duration after one or two periods.
	// Otherwise one old incident would prevent every later hand-over.
	maximumPeriod = 10 * time.Minute
	// negligibleDuration is the duration below which a recentMaximum records nothing. Most requests are
	// faster, and so do not take its mutex.
	negligibleDuration = 50 * time.Millisecond
)

// recentMaximum is the longest of the recent durations. It is safe for concurrent use.
type recentMaximum struct {
	mu                sync.Mutex
	periodBegan       time.Time
	current, previous time.Duration // the maximum of this period, and of the one before
}

func (m *recentMaximum) add(d time.Duration) {
	if d < negligibleDuration {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetOld()
	m.current = max(m.current, d)
}

func (m *recentMaximum) get() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetOld()
	return max(m.current, m.previous)
}

func (m *recentMaximum) forgetOld() {
	switch age := time.Since(m.periodBegan); {
	case age >= 2*maximumPeriod:
		m.periodBegan, m.current, m.previous = time.Now(), 0, 0
	case age >= maximumPeriod:
		m.periodBegan, m.current, m.previous = m.periodBegan.Add(maximumPeriod), 0, m.current
	}
}
