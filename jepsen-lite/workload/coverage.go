package workload

import (
	"slices"
	"sync"

	"github.com/berth/berth/jepsen-lite/history"
)

// Coverage is a journal that knows which kinds of operations were asked for, and which of them have not ended ok since it was begun anew. It
// passes everything on to another journal. It is safe for concurrent use when that one is.
type Coverage struct {
	to Journal

	mu          sync.Mutex
	round       int // how often it was begun anew
	ever        []history.F
	owed        []history.F
	open        map[uint64]begun // by operation
	asked, done int64
}

// begun is an operation that goes on, and the round in which it was asked for.
type begun struct {
	f     history.F
	round int
}

// NewCoverage returns one that has seen nothing yet and passes on to a journal.
func NewCoverage(to Journal) *Coverage { return &Coverage{to: to, open: map[uint64]begun{}} }

// Invoke records the beginning of an operation.
func (c *Coverage) Invoke(x history.Call) (op uint64) {
	c.mu.Lock()
	b := begun{x.F, c.round} // before the journal has it: what begins now may not count for a round that begins meanwhile
	c.asked++
	if !slices.Contains(c.ever, x.F) {
		if c.ever = append(c.ever, x.F); c.round > 0 {
			c.owed = append(c.owed, x.F)
		}
	}
	c.mu.Unlock()
	op = c.to.Invoke(x)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[op] = b
	return op
}

// Record records an event. An operation that found nothing to do is not taken for one that works, nor is a Place of what had an owner.
func (c *Coverage) Record(e history.Event) {
	c.to.Record(e)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case e.OK != nil:
		b := c.open[e.OK.Op]
		if c.done++; b.round == c.round && e.OK.Reason == "" && (b.f != history.Place || e.OK.Created) {
			c.owed = slices.DeleteFunc(c.owed, func(f history.F) bool { return f == b.f })
		}
		delete(c.open, e.OK.Op)
	case e.Fail != nil:
		delete(c.open, e.Fail.Op)
	case e.Unknown != nil:
		delete(c.open, e.Unknown.Op)
	}
}

// Anew has each kind of operation that was asked for, or will be, be owed: one has to end ok that begins from now on.
func (c *Coverage) Anew() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	c.owed = slices.Clone(c.ever)
}

// Owed are the kinds of which none has yet. The caller owns the slice.
func (c *Coverage) Owed() []history.F {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.owed)
}

// Counts are how many operations were asked for so far, and how many of them ended ok.
func (c *Coverage) Counts() (asked, done int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asked, c.done
}
