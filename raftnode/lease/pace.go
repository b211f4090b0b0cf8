package lease

import "time"

// Pace tracks which log index the leader had published one grace period ago. A server that has not
// reached that index is lagging and should not get a lease: it could not serve reads under it, and
// every removal would wait for it. This is an optimization that no safety rule depends on.
//
// A Pace is not safe for concurrent use.
type Pace struct {
	grace time.Duration
	marks []mark // ascending by index and time; only the first may be older than grace
}

// NewPace returns a Pace with the given grace period.
func NewPace(grace time.Duration) *Pace { return &Pace{grace: grace} }

// Note records that index has been published. It keeps at most one mark per quarter of the grace
// period.
func (p *Pace) Note(index uint64, now Instant) {
	p.prune(now)
	n := len(p.marks)
	if n > 0 && (index <= p.marks[n-1].index || now < p.marks[n-1].at.Add(p.grace/4)) {
		return
	}
	p.marks = append(p.marks, mark{index, now})
}

// Due returns the latest index known to have been published more than one grace period ago, or zero
// if there is none.
func (p *Pace) Due(now Instant) uint64 {
	p.prune(now)
	if len(p.marks) == 0 || now <= p.marks[0].at.Add(p.grace) {
		return 0
	}
	return p.marks[0].index
}

// prune discards all marks before the latest one that is older than the grace period.
func (p *Pace) prune(now Instant) {
	n := 0
	for n+1 < len(p.marks) && now > p.marks[n+1].at.Add(p.grace) {
		n++
	}
	if n > 0 {
		p.marks = append(p.marks[:0], p.marks[n:]...)
	}
}

// Back adjusts the recorded times after the clock has jumped backward by the given duration.
func (p *Pace) Back(by time.Duration) {
	for i := range p.marks {
		p.marks[i].at = p.marks[i].at.Add(-by)
	}
}
