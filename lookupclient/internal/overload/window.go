package overload

import "time"

const (
	// backlogMin is how many resolutions it takes to use up much of a processor.
	backlogMin = 256
	// calmTime is how long a limit lasts after the process has last lacked CPU time.
	calmTime = 2 * time.Second
	// growthInterval equals the retry hint of an overloaded leader.
	growthInterval = 250 * time.Millisecond
	// In each interval, a limit grows by one part in growthDivisor, and at least by growthMin.
	growthDivisor, growthMin = 16, 4
	// limitLifetime is how long a limit lasts after it was last needed.
	limitLifetime = 3 * time.Second
	// queueCut is by how much a rejection shortens the wait at the members. By default, the leader rejects
	// from a wait of 1.25 s.
	queueCut = time.Second
)

// window is the state of one kind. The caller of its methods holds limiter.mu, except for grow.
type window struct {
	limiter *Limiter
	kind    string

	permits  int // that have not ended
	inFlight int

	isLimited bool // if so, a call of grow is scheduled
	limit     int
	neededAt  time.Time // of the latest rejection, or placement while others waited
	starvedAt time.Time // when the process last lacked CPU time

	waiting   queue
	placeTime time.Duration // how long a placement is in flight, smoothed
}

func (w *window) hasRoom() bool { return !w.isLimited || w.inFlight < w.limit }

func (w *window) enter(p *Permit) {
	p.enteredAt = time.Now()
	w.inFlight++
}

// leave removes a permit from those that wait or are in flight.
func (w *window) leave(p *Permit) {
	w.waiting.remove(p)
	if !p.enteredAt.IsZero() {
		p.enteredAt = time.Time{}
		w.inFlight--
	}
}

// fill admits waiting permits while there is room.
func (w *window) fill() {
	for w.hasRoom() && !w.waiting.isEmpty() {
		p := w.waiting.pop(2 * w.placeTime)
		w.enter(p)
		close(p.entered)
	}
}

func (w *window) observePlacement(took time.Duration) {
	if w.placeTime == 0 {
		w.placeTime = took
	}
	w.placeTime += (took - w.placeTime) / 8
	if !w.waiting.isEmpty() {
		w.neededAt = time.Now()
	}
}

func (w *window) beginLimit(check StarvationCheck) {
	w.isLimited, w.limit, w.starvedAt = true, w.inFlight, time.Now()
	w.scheduleGrowth(check)
}

// shrink handles a rejection.
func (w *window) shrink() {
	w.neededAt = time.Now()

	// A limit at the leader's threshold would keep meeting it. If activations are slow, most calls in
	// flight are not queued, so the limit keeps more than half of them.
	share := 1 - float64(queueCut)/float64(max(w.placeTime, 2*queueCut))
	w.limit = min(w.limit, int(share*float64(w.inFlight)))
}

func (w *window) scheduleGrowth(check StarvationCheck) {
	due := time.Now().Add(growthInterval)
	time.AfterFunc(growthInterval, func() { w.grow(check, due) })
}

// grow raises or ends the limit.
func (w *window) grow(check StarvationCheck, due time.Time) {
	isStarved := check(due)

	w.limiter.mu.Lock()
	defer w.limiter.mu.Unlock()
	if isStarved {
		w.starvedAt = time.Now()
	}
	w.isLimited = time.Since(w.starvedAt) < calmTime && time.Since(w.neededAt) < limitLifetime
	if w.isLimited {
		w.limit += max(w.limit/growthDivisor, growthMin)
		w.scheduleGrowth(check)
	}
	w.fill()
	w.deleteIfUnused()
}

func (w *window) deleteIfUnused() {
	if w.permits == 0 && !w.isLimited {
		delete(w.limiter.windows, w.kind)
	}
}
