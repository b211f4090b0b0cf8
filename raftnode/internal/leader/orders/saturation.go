package orders

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// Saturation is how long a new activation would wait in a member's queue, compared with its kind's
// confirmation timeout. If activations waited for most of that time, their callers would time out
// first, and the member would work only for callers that have left.
type Saturation uint8

// The levels of Saturation. The zero value is a shorter wait.
const (
	// Busy is a wait of more than a quarter of the timeout.
	Busy Saturation = iota + 1
	// Full is a wait of more than half of the timeout.
	Full
)

// Backlog is the queue of a member, as it affects one kind. The zero value is an empty queue. It is
// safe for concurrent use.
type Backlog struct {
	each    time.Duration // how long the member takes for one activation
	timeout time.Duration // the kind's confirmation timeout
	limit   int           // how many activations the member runs concurrently
	// length is the number of activations that wait, or negative if the member has free slots. It
	// includes what was admitted since the last clock tick. Kinds that share a queue share it.
	length *atomic.Int64
}

// Saturation returns the level that a new activation would find.
func (b Backlog) Saturation() Saturation {
	if b.length == nil {
		return 0
	}
	wait := b.each * time.Duration(max(0, b.length.Load())) / time.Duration(b.limit)
	return Saturation(min(4*wait/b.timeout, 2))
}

// Add counts n activations that were admitted and are not yet in the member's queue. Otherwise a
// burst of calls between two clock ticks would all find the same short queue.
func (b Backlog) Add(n int) {
	if b.length != nil {
		b.length.Add(int64(n))
	}
}

// Backlogs returns the members' queues by kind, and lets the estimates of their speed decay. timeout
// returns the confirmation timeout of a kind.
func (tr *Tracker) Backlogs(now lease.Instant, timeout func(kind string) time.Duration) map[string]map[placement.Incarnation]Backlog {
	byKind := map[string]map[placement.Incarnation]Backlog{}
	for inc, m := range tr.byOwner {
		for _, q := range m.queues {
			for kind, backlog := range q.backlogs(now) {
				if byKind[kind] == nil {
					byKind[kind] = map[placement.Incarnation]Backlog{}
				}
				backlog.timeout = timeout(kind)
				byKind[kind][inc] = backlog
			}
			q.decay()
		}
	}
	return byKind
}

// backlogAge is how long an activation must be unconfirmed before its kind has a backlog. A kind
// without an Activate function does not wait in its member's queue.
const backlogAge = 100 * time.Millisecond

// backlogs yields the queue's backlog for each kind that is held up in it, possibly repeatedly.
func (q *activationQueue) backlogs(now lease.Instant) iter.Seq2[string, Backlog] {
	return func(yield func(string, Backlog) bool) {
		var b Backlog
		kind := ""
		for o := range ordersIn(&q.orders) {
			if now.Sub(o.added) < backlogAge {
				return
			}
			if o.Identity.Kind == kind {
				continue
			}
			if b.length == nil {
				b = Backlog{each: q.timePerActivation(now), limit: q.limit, length: new(atomic.Int64)}
				b.Add(q.orders.Len() - q.limit)
			}
			kind = o.Identity.Kind
			if !yield(kind, b) {
				return
			}
		}
	}
}
