package workload

import (
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	// checkInterval is how often an owner checks its ownership. An overlap of two owners that is
	// shorter than this goes undetected. A shorter interval would overload a small machine, on
	// which dozens of owners poll.
	checkInterval = 4 * time.Millisecond
	// lightCheckInterval replaces it with [MemberConfig.Light].
	lightCheckInterval = 10 * checkInterval
	// recordInterval is the longest that a hold goes unrecorded. If the owner is killed, the
	// unrecorded part is lost.
	recordInterval = 50 * time.Millisecond
)

// TimedJournal records events, and has the clock that stamps them. [history.Recorder] implements it.
type TimedJournal interface {
	Record(history.Event)
	Now() int64
}

// holdTracker records the intervals in which one owner considered itself the owner. It is not safe
// for concurrent use.
//
// Ownership that has ended never returns. So if two checks succeed, the owner held from the end of
// the first to the start of the second, however long that is. Only such intervals are recorded, so
// two overlapping holds prove that there were two owners.
type holdTracker struct {
	rec      TimedJournal
	hold     history.Hold  // From is zero until the first successful check
	interval time.Duration // between checks; zero means checkInterval
}

// observe calls check and, if it succeeds, extends the hold.
func (b *holdTracker) observe(check func() error) error {
	before := b.rec.Now()
	err := check()
	after := b.rec.Now()
	if err != nil {
		return err
	}
	if b.hold.From == 0 {
		// a single check proves nothing: it may have succeeded long before it returned
		b.hold.From, b.hold.To = after, after
		return nil
	}
	b.hold.To = before
	if b.hold.To-b.hold.From >= int64(recordInterval) {
		b.record()
		b.hold.From = b.hold.To
	}
	return nil
}

// record writes the hold so far to the history.
func (b *holdTracker) record() {
	h := b.hold
	b.rec.Record(history.Event{Hold: &h})
}

// end records the end of the hold, with the reason.
func (b *holdTracker) end(why string) {
	if b.hold.From == 0 {
		return
	}
	b.hold.Ended, b.hold.Why = true, why
	b.record()
}

// endLock records the end of the hold of a lock that has not been released yet.
func (b *holdTracker) endLock(l *Holding) {
	if l.Context().Err() != nil {
		b.end(history.Lost)
		return
	}
	b.end(history.Released)
}
