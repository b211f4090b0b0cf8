package workload

import (
	"slices"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Coverage is a [Journal] that tracks which operation types were invoked, and which of them have
// not yet succeeded in the current round. It forwards everything to another journal, and is safe
// for concurrent use if that journal is.
type Coverage struct {
	next Journal

	mu               sync.Mutex
	round            int                  // number of calls to StartRound
	invoked          []history.F          // operation types, in any round
	pending          []history.F          // operation types without a success in this round
	open             map[uint64]pendingOp // by operation number
	calls, succeeded int64                // operations in all rounds
}

// pendingOp is an operation in progress, with the round in which it was invoked.
type pendingOp struct {
	f     history.F
	round int
}

// NewCoverage returns a Coverage that forwards to the given journal.
func NewCoverage(to Journal) *Coverage { return &Coverage{next: to, open: map[uint64]pendingOp{}} }

// Invoke records the start of an operation.
func (c *Coverage) Invoke(x history.Call) (op uint64) {
	c.mu.Lock()
	// read the round before forwarding: the operation must not count for a round that starts
	// meanwhile
	b := pendingOp{x.F, c.round}
	c.calls++
	if !slices.Contains(c.invoked, x.F) {
		c.invoked = append(c.invoked, x.F)
		if c.round > 0 {
			c.pending = append(c.pending, x.F)
		}
	}
	c.mu.Unlock()
	op = c.next.Invoke(x)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[op] = b
	return op
}

// Record records an event. An operation that had nothing to do, such as a Place of an identity that
// already had an owner, does not count as a success for its type.
func (c *Coverage) Record(e history.Event) {
	c.next.Record(e)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case e.OK != nil:
		b := c.open[e.OK.Op]
		c.succeeded++
		if b.round == c.round && e.OK.Reason == "" && (b.f != history.Place || e.OK.Created) {
			c.pending = slices.DeleteFunc(c.pending, func(f history.F) bool { return f == b.f })
		}
		delete(c.open, e.OK.Op)
	case e.Fail != nil:
		delete(c.open, e.Fail.Op)
	case e.Unknown != nil:
		delete(c.open, e.Unknown.Op)
	}
}

// StartRound starts a new round. Every operation type that was or will be invoked is pending
// until an operation of that type is invoked in this round and succeeds.
func (c *Coverage) StartRound() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	c.pending = slices.Clone(c.invoked)
}

// Pending returns the operation types that have not yet succeeded in this round. The caller owns the
// slice.
func (c *Coverage) Pending() []history.F {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pending)
}

// Counts returns the number of operations invoked so far, and the number that succeeded.
func (c *Coverage) Counts() (invoked, succeeded int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls, c.succeeded
}
