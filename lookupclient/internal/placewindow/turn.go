package placewindow

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// Set has the windows of one client. The zero value is ready for use, and is safe for concurrent use.
type Set struct {
	mu      sync.Mutex         // also guards the windows and their turns
	windows map[string]*window // by kind; only those with a turn or a limit
}

// Turn is the place of one resolution in its kind's window. It belongs to one goroutine.
type Turn struct {
	window    *window
	enteredAt time.Time // zero unless it is in flight

	// These are set while it waits.
	deadline    time.Time
	heapIndex   int
	lateElement *list.Element
	entered     chan struct{}
}

// Begin returns the turn of a new resolution. If the window is full, the caller should call [Turn.Wait]
// before it places an identity. It must call [Turn.End] in any case.
func (s *Set) Begin(kind string) (t *Turn, isFull bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.windows[kind]
	if w == nil {
		if s.windows == nil {
			s.windows = map[string]*window{}
		}
		w = &window{set: s, kind: kind}
		s.windows[kind] = w
	}
	w.turns++
	t = &Turn{window: w}
	if !w.hasRoom() {
		return t, true
	}
	w.enter(t)
	return t, false
}

// Wait waits for room. It returns false if ctx is done or stop is closed first. A turn without a
// deadline goes last.
func (t *Turn) Wait(ctx context.Context, stop <-chan struct{}) bool {
	w := t.window
	w.set.mu.Lock()
	t.deadline, _ = ctx.Deadline()
	t.entered = make(chan struct{})
	w.waiting.push(t)
	w.fill()
	w.set.mu.Unlock()

	select {
	case <-t.entered:
		return true
	case <-ctx.Done():
	case <-stop:
	}
	return false
}

// Rejected records that an attempt has got OVERLOADED. The turn is then no longer in flight.
func (t *Turn) Rejected(ctx context.Context) {
	probe := probeOf(ctx)
	isStarved := probe(time.Now())

	w := t.window
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	w.leave(t)
	if !w.isLimited && isStarved && w.turns >= backlogMin {
		w.beginLimit(probe)
	}
	if w.isLimited {
		w.shrink()
	}
}

// End passes the turn's room on. placed is whether the resolution has created a placement.
func (t *Turn) End(placed bool) {
	w := t.window
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	if placed && !t.enteredAt.IsZero() {
		w.observePlacement(time.Since(t.enteredAt))
	}
	w.leave(t)
	w.turns--
	w.fill()
	w.deleteIfUnused()
}
