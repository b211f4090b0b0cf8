package mtls

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

// This file limits the CPU time that a server spends on TLS handshakes. A turn is the permission for one
// handshake to compute.
//
// After an outage, all clients connect at the same time. If their handshakes shared the CPU equally, each
// would finish only after its client had given up and dialed again. Raft would have to compete with them for
// the CPU, and would elect no leader for as long as the clients kept trying.

const (
	// oldestEvery is how often a turn goes to the oldest waiting handshake: one turn in eight. The other
	// turns go to the newest handshake, whose client has the most time left to use the result. Without the
	// exception, new handshakes could keep an old one waiting forever.
	oldestEvery = 8
	// restDivisor sets the rest, which is the idle time after a turn, to half of the turn's length. With
	// small keys and no rests, verifying the clients' certificates would starve Raft. With longer rests, a
	// fleet with large keys would wait for servers that are mostly idle.
	restDivisor = 2
	// restMin is how much rest may be skipped before the queue really pauses. Timers are too imprecise below
	// 5 ms, and a few handshakes in a row need no rest.
	restMin = 5 * time.Millisecond
	// chargeMax caps the length of a turn when its rest is calculated. A longer turn has not computed for
	// that long, but has stalled, as in a paused process.
	chargeMax = 250 * time.Millisecond
)

// turns is the queue of a listener's handshakes. The number of concurrent turns is limited to half of the
// CPUs. Each turn is followed by a rest, which leaves CPU time for the later steps of the handshake, for
// Raft, and for lease renewals. On a busy server a turn takes longer, so its rest is longer too.
type turns struct {
	cpus func() int

	mu       sync.Mutex
	taken    int       // turns in progress, or resting
	waiting  list.List // of *turn, oldest first
	begun    int       // counts the turns that have begun
	restedAt time.Time // when all turns so far have had their rest
}

// newTurns returns a queue whose limit follows GOMAXPROCS. Go keeps GOMAXPROCS within a container's CPU
// limit, even if that limit changes.
func newTurns() *turns { return &turns{cpus: func() int { return runtime.GOMAXPROCS(0) }} }

func (q *turns) limit() int { return max(1, q.cpus()/2) }

// turn is one handshake's place in the queue. turns.mu guards its fields.
type turn struct {
	granted chan struct{} // closed when the turn begins
	place   *list.Element // its entry in turns.waiting; nil once the turn has begun
	began   time.Time
}

// request adds a turn to the queue, and returns it. The turn may have begun already. The caller must pass the
// turn to [turns.end] exactly once.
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

// end ends a turn, and lets the next turn begin after the rest. If t has not begun, end removes it from the
// queue.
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

// chargeLocked records a turn of the given length that has just ended, and returns how long the next turn
// must wait. For example, with a limit of one and turns of 2 ms, each turn owes 1 ms of rest. Six turns
// follow each other directly, until more than restMin is owed, and then one turn begins every 3 ms. Idle time
// pays off the rest that is owed, but cannot be saved up for later turns.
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
