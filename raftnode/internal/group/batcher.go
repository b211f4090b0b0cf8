package group

import (
	"container/list"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// batchesInFlight: with two, one is written while the other is replicated. More only make each smaller.
	batchesInFlight = 2
	// batchBytes is where a batch stops to take more. Not larger: entries of 64 KiB make two to four times as many
	// writes. A single command may be larger.
	batchBytes = 32 << 10
	// queueCommandsMax and queueBytesMax are where one class of the queue takes no more calls. The last one may have more commands than there was room for: those
	// with many are taken as often as others. There are so few that the answers to all of them are remembered, or the last ones would be too late: the
	// release of a lock has two, for it renews that to the request it was granted under.
	queueCommandsMax = snapshot.ResultsMax * 3 / 8
	queueBytesMax    = 32 << 20
)

// Pulse is the proof of a tenure at a moment: a batch that was proposed at T0 committed in its term.
type Pulse struct {
	// T0 is the instant just before the proposal.
	T0 lease.Instant
	// Index is what this server knew to be committed just before the proposal. It covers every command that was acknowledged by then, in this or an
	// earlier tenure, and whatever any server had published: followers may do so before the leader does. So whoever has applied it may answer a read
	// that began before.
	Index uint64
	// Tenure is the tenure that it proves.
	Tenure *Tenure
}

// batcher turns commands into log entries. Whatever waits when a batch can go goes with it; nothing waits for company,
// except pulses that may. Whoever gives up leaves the others alone: thousands may do so at one moment, when a disk has hung for a while.
type batcher struct {
	propose   func(data []byte) raft.ApplyFuture
	view      func() *snapshot.View
	committed func() uint64 // the newest log index that the library knows to be committed
	now       func() lease.Instant
	lost      func(*Tenure) // told when a tenure turns out to be over
	proved    func(Pulse)   // told of each proof
	tracer    trace.Tracer  // nil: nothing is traced

	mu       sync.Mutex
	work     chan struct{} // holds one token for each worker that should look
	tenure   *Tenure       // nil: nothing is taken
	paused   bool          // commands are taken, but not proposed
	queue    commandQueue
	pulses   list.List // of *pulseWait
	inFlight int
	idle     chan struct{}  // closed when nothing is in flight; nil when nobody waits for that
	carried  sync.WaitGroup // batches in flight; a transfer that hangs is none
	closed   bool

	batches, pulsesEmpty atomic.Uint64
}

// item is one command that waits or is in flight.
type item struct {
	command []byte
	call    *call
	at      int           // its place in the call
	place   *list.Element // in the queue; nil if it is not waiting
}

// pulseWait is one caller that waits for a pulse.
type pulseWait struct {
	urgent bool
	ch     chan pulseResult // of size one
}

type pulseResult struct {
	pulse Pulse
	err   error
}

// submit queues commands, all or none, in the class of the first. j records their trace and may be nil.
func (b *batcher) submit(ctx context.Context, commands [][]byte, j *journey) (*call, error) {
	c := newCall(len(commands))
	c.journey, c.priority = j, priorityOf(commands[0])
	c.items = make([]item, len(commands))
	for i, cmd := range commands {
		c.items[i] = item{command: cmd, call: c, at: i}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return nil, ErrClosed
	case b.tenure == nil:
		return nil, ErrNotLeader
	case ctx.Err() != nil:
		// Invariant: what a tenure decided is proposed in that tenure alone (F1). Its context has ended before the next one is here.
		return nil, context.Cause(ctx)
	case b.queue.full(c.priority):
		return nil, ErrQueueFull
	}
	for i := range c.items {
		b.queue.push(&c.items[i])
	}
	b.wakeLocked()
	return c, nil
}

// proposeAll proposes commands and waits for their outcomes. Those that were not proposed yet when ctx ends are refused
// with its error; the fate of the others is unknown.
func (b *batcher) proposeAll(ctx context.Context, commands [][]byte) ([]Outcome, error) {
	if len(commands) == 0 {
		return nil, nil
	}
	j := begin(ctx, b.tracer, len(commands))
	c, err := b.submit(ctx, commands, j)
	if err != nil {
		j.end(nil, err)
		return nil, err
	}
	var outcomes []Outcome
	select {
	case <-c.done:
		outcomes = c.outcomes
	case <-ctx.Done():
		term := b.withdraw(c, context.Cause(ctx))
		outcomes = c.sofar(&UnknownError{Term: term, Err: context.Cause(ctx)})
	}
	j.end(outcomes, nil)
	return outcomes, nil
}

// withdraw refuses what still waits of a call. It returns the term in which the rest is in flight.
func (b *batcher) withdraw(c *call, cause error) (term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range c.items {
		if b.queue.remove(&c.items[i]) {
			c.finish(i, Outcome{Err: cause})
		}
	}
	if b.tenure != nil {
		term = b.tenure.Term
	}
	return term
}

// pulse waits for a batch that is proposed after the call and commits. When delay is not zero it may wait that long for
// company, and not for more than half of the time that ctx has; then, or at once, an empty batch is proposed if there is none.
func (b *batcher) pulse(ctx context.Context, delay time.Duration) (Pulse, error) {
	if at, ok := ctx.Deadline(); ok {
		delay = max(0, min(delay, time.Until(at)/2))
	}
	w := &pulseWait{urgent: delay == 0, ch: make(chan pulseResult, 1)}
	b.mu.Lock()
	if err := b.pulseErrorLocked(); err != nil {
		b.mu.Unlock()
		return Pulse{}, err
	}
	place := b.pulses.PushBack(w)
	b.wakeLocked()
	b.mu.Unlock()
	if delay > 0 {
		timer := time.AfterFunc(delay, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			w.urgent = true
			b.wakeLocked()
		})
		defer timer.Stop()
	}
	select {
	case r := <-w.ch:
		return r.pulse, r.err
	case <-ctx.Done():
		b.mu.Lock()
		defer b.mu.Unlock()
		b.pulses.Remove(place) // unless it is on its way
		return Pulse{}, context.Cause(ctx)
	}
}

func (b *batcher) pulseErrorLocked() error {
	switch {
	case b.closed:
		return ErrClosed
	case b.tenure == nil:
		return ErrNotLeader
	}
	return nil
}

// wakeLocked gives a token to a worker that may have something to do.
func (b *batcher) wakeLocked() {
	select {
	case b.work <- struct{}{}:
	default:
	}
}

// begin lets a tenure's commands in.
func (b *batcher) begin(t *Tenure) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tenure, b.paused = t, false
}

// end refuses everything that waits, when it waits for this tenure.
func (b *batcher) end(t *Tenure, cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tenure != t {
		return
	}
	b.tenure = nil
	b.refuseLocked(cause)
}

// close refuses everything that waits and whatever comes.
func (b *batcher) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed, b.tenure = true, nil
	b.refuseLocked(ErrClosed)
}

func (b *batcher) refuseLocked(cause error) {
	for it := b.queue.front(); it != nil; it = b.queue.front() {
		b.queue.remove(it)
		it.call.finish(it.at, Outcome{Err: cause})
	}
	for _, w := range takeAll[*pulseWait](&b.pulses) {
		w.ch <- pulseResult{err: cause}
	}
}

// takeAll empties a list.
func takeAll[T any](l *list.List) []T {
	all := make([]T, 0, l.Len())
	for e := l.Front(); e != nil; e = l.Front() {
		all = append(all, l.Remove(e).(T))
	}
	return all
}

// drained pauses the batcher and waits until nothing is in flight. resume must follow.
func (b *batcher) drained(ctx context.Context) error {
	b.mu.Lock()
	b.paused = true
	if b.inFlight == 0 {
		b.mu.Unlock()
		return nil
	}
	if b.idle == nil {
		b.idle = make(chan struct{})
	}
	idle := b.idle
	b.mu.Unlock()
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (b *batcher) resume() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = false
	b.wakeLocked()
	b.wakeLocked()
}

// run makes batches until ctx ends.
func (b *batcher) run(ctx context.Context) {
	for {
		if next := b.take(); next != nil {
			b.carry(next)
			// Whoever was waiting for it goes first: what they propose next makes the next batch fuller.
			runtime.Gosched()
			continue
		}
		select {
		case <-b.work:
		case <-ctx.Done():
			return
		}
	}
}

// take cuts the next batch off the queue; nil when there is no reason for one.
func (b *batcher) take() *batch {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tenure == nil || b.paused || b.queue.front() == nil && !b.urgentLocked() {
		return nil
	}
	next, size := &batch{tenure: b.tenure, pulses: takeAll[*pulseWait](&b.pulses)}, 0
	for it := b.queue.front(); it != nil && len(next.items) < placement.BatchCommandsMax; it = b.queue.front() {
		if len(next.items) > 0 && size+len(it.command) > batchBytes {
			break
		}
		b.queue.remove(it)
		next.items, size = append(next.items, it), size+len(it.command)
	}
	b.inFlight++
	b.carried.Add(1)
	b.batches.Add(1)
	if len(next.items) == 0 {
		b.pulsesEmpty.Add(1)
	}
	if b.queue.front() != nil {
		b.wakeLocked() // there is enough for the other worker
	}
	if b.tracer != nil {
		next.taken = time.Now()
	}
	b.seal(next)
	return next
}

func (b *batcher) urgentLocked() bool {
	for e := b.pulses.Front(); e != nil; e = e.Next() {
		if e.Value.(*pulseWait).urgent {
			return true
		}
	}
	return false
}

// takeOff counts something that is in flight and is no batch; landed must follow. It says no when the batcher is closed.
func (b *batcher) takeOff() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.inFlight++
	return true
}

func (b *batcher) landed() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	if b.inFlight == 0 && b.idle != nil {
		close(b.idle)
		b.idle = nil
	}
}
