package mtls

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

// This file decides when the handshakes of a server's clients may compute. After an outage, they all
// arrive together. If they shared the CPU time, each would finish after its client had given up and
// dialed again. Raft would wait behind them, and elect no leader for as long as the clients kept trying.

const (
	// oldestEvery gives one turn in so many to the oldest handshake, which newer ones could otherwise keep
	// waiting. All others go to the newest, whose client has the most time left to use the result.
	oldestEvery = 8
	// restDivisor makes a rest half as long as its turn. Without rests, verifying the clients of small keys
	// starves Raft. With longer ones, a fleet with large keys waits for servers that are mostly idle.
	restDivisor = 2
	// restMin is the rest that turns may owe. Shorter timers are too imprecise, and a few handshakes need none.
	restMin = 5 * time.Millisecond
	// chargeMax limits the rest for one turn. A longer turn has not computed, but stalled, as in a paused process.
	chargeMax = 250 * time.Millisecond
)

// turns is the queue of a listener's handshakes. Half as many as there are CPUs have a turn at a time.
// Each turn is followed by a rest, which leaves time for the remainder of the handshake, for Raft and
// for renewals. On a busy server turns take longer, so the rests do too.
type turns struct {
	cpus func() int

	mu       sync.Mutex
	taken    int       // turns in progress, or resting
	waiting  list.List // of *turn, oldest first
	begun    int       // counts the turns that have begun
	restedAt time.Time // when all turns so far have had their rest
}

// newTurns follows GOMAXPROCS, which Go keeps within a container's CPU limit, even if that changes.
func newTurns() *turns { return &turns{cpus: func() int { return runtime.GOMAXPROCS(0) }} }

func (q *turns) limit() int { return max(1, q.cpus()/2) }

// turn is one handshake's place in the queue. turns.mu guards its fields.
type turn struct {
	granted chan struct{} // closed when the turn begins
	place   *list.Element // nil once it has begun
	began   time.Time
}

// request returns a turn, which may have begun already. The caller must pass it to end, exactly once.
func (q *turns) request() *turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := &turn{granted: make(chan struct{})}
	t.place = q.waiting.PushBack(t)
	q.grantLocked()
	return t
}

// grantLocked begins as many turns as the limit allows.
func (q *turns) grantLocked() {
	for q.waiting.Len() > 0 && q.taken < q.limit() {
		next := q.waiting.Back()
		q.begun++
		if q.begun%oldestEvery == 0 {
			next = q.waiting.Front()
		}
		t := q.waiting.Remove(next).(*turn)
		t.place, t.began = nil, time.Now()
		q.taken++
		close(t.granted)
	}
}

// end ends a turn, or withdraws one that has not begun.
func (q *turns) end(t *turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.place != nil {
		q.waiting.Remove(t.place)
		return
	}
	rest := q.chargeLocked(min(time.Since(t.began), chargeMax))
	if rest <= 0 {
		q.releaseLocked()
		return
	}
	time.AfterFunc(rest, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.releaseLocked()
	})
}

// chargeLocked accounts for a turn that has just ended, and returns how long its successor must wait.
// For example, with a limit of one and turns of 2 ms, six turns follow each other directly, and then one
// begins every 3 ms. Idle time counts as rest, but cannot be saved up.
func (q *turns) chargeLocked(length time.Duration) (rest time.Duration) {
	if began := time.Now().Add(-length); q.restedAt.Before(began) {
		q.restedAt = began
	}
	withRest := length + length/restDivisor
	q.restedAt = q.restedAt.Add(withRest / time.Duration(q.limit()))
	return time.Until(q.restedAt) - restMin
}

func (q *turns) releaseLocked() {
	q.taken--
	q.grantLocked()
}
