package diallimit

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// limitMin is the limit at first, and while CPU time is short. A few dials keep a processor busy.
	limitMin = 4
	// stallTime is how long a queue may make no progress before one more dial starts. The running dials may hang
	// on a machine that has since been lost or replaced, and only a new one finds that out.
	stallTime = 250 * time.Millisecond
)

var errNotNeeded = errors.New("the request no longer needs a new connection")

// queue has the dials to one address.
type queue struct {
	created time.Time

	mu          sync.Mutex
	limit       int // of the running dials
	running     map[*call]bool
	waiting     list.List     // of *call, oldest first
	stall       *time.Timer   // runs while dials wait
	fastest     time.Duration // of the successful dials; zero before the first
	succeededAt time.Time     // when the last of them ended
}

// call is one call of [Limiter.Dial].
type call struct {
	demand *Demand    // may be nil
	turn   chan error // gets nil if the dial may start
	abort  context.CancelCauseFunc
}

func (q *queue) hasExpired() bool { return time.Since(q.created) >= queueLifetime }

// awaitTurn returns nil once a dial may start. The caller must then report how it ends.
func (q *queue) awaitTurn(ctx context.Context, c *call) error {
	q.mu.Lock()
	element := q.waiting.PushBack(c)
	if q.waiting.Len() == 1 {
		q.restartStallTimer()
	}
	q.startWithinLimit()
	q.mu.Unlock()

	select {
	case err := <-c.turn:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case err := <-c.turn: // it has just left the queue
		return err
	default:
		q.waiting.Remove(element)
		return ctx.Err()
	}
}

func (q *queue) onSuccess(c *call, began time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.succeededAt = time.Now()
	q.adaptLimit(q.succeededAt.Sub(began))
	q.end(c)
}

// adaptLimit makes the limit bind on CPU time, and not on distance. The caller holds mu.
//
// Dials to a distant peer mostly wait for the network, so they all take about as long as the fastest, however
// many run. The limit then triples with each round: 4, 12, 36 and so on. Dials that wait for a processor,
// here or at the peer, take much longer than the fastest, and bring it down again.
//
// The fastest time alone would not do: on a busy machine, even that is as long as for a distant peer.
func (q *queue) adaptLimit(took time.Duration) {
	if q.fastest == 0 || took < q.fastest {
		q.fastest = took
	}
	switch {
	case took > q.fastest*3/2:
		q.limit = max(limitMin, q.limit-1)
	case q.waiting.Len() > 0: // otherwise calm times would raise it for the next backlog
		q.limit += 2
	}
}

func (q *queue) onCancel(c *call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.end(c)
}

// onFailure also fails the other dials, if the peer seems to be lost. They would otherwise time out a
// few at a time, and their requests would look for the next owner much too late.
func (q *queue) onFailure(c *call, began time.Time, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	isLost := !q.succeededAt.After(began)
	for isLost && q.waiting.Len() > 0 {
		q.pop().turn <- err
	}
	// After a timeout, the dials that had to wait for their turn would time out too, but later.
	if isLost && time.Since(began) > stallTime {
		for other := range q.running {
			other.abort(err)
		}
	}
	q.end(c)
}

func (q *queue) onStall() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.startNext()
}

// end passes the turn of a dial on. It needs mu, as do the following methods.
func (q *queue) end(c *call) {
	delete(q.running, c)
	q.startWithinLimit()
}

func (q *queue) startWithinLimit() {
	for q.waiting.Len() > 0 && len(q.running) < q.limit {
		q.startNext()
	}
}

// startNext starts the oldest dial that is still needed, and drops those before it.
func (q *queue) startNext() {
	defer q.restartStallTimer()
	for q.waiting.Len() > 0 {
		c := q.pop()
		if c.demand.needsConn() {
			q.running[c] = true
			c.turn <- nil
			return
		}
		c.turn <- errNotNeeded
	}
}

func (q *queue) pop() *call { return q.waiting.Remove(q.waiting.Front()).(*call) }

func (q *queue) restartStallTimer() {
	if q.stall != nil {
		q.stall.Stop()
	}
	if q.waiting.Len() > 0 {
		q.stall = time.AfterFunc(stallTime, q.onStall)
	}
}
