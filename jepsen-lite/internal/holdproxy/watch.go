package holdproxy

import (
	"cmp"
	"sync"
	"time"
)

// statementsMax limits the statements that a [Watch] follows.
const statementsMax = 10_000

// Senders selects senders by their names.
type Senders func(name string) bool

// Position locates a statement in a sequence. It counts from the last statement that names the key,
// so a query that was attributed by mistake shifts only the positions up to the next such statement.
//
// BEGIN, UPDATE with the key, and COMMIT are at {0, 1}, {1, 0} and {1, 1}.
type Position struct {
	Named   int // the statements so far that name the key, including this one
	Unnamed int // the statements since the last of those, including this one
}

func (p Position) next(s sighting) Position {
	if s.named {
		return Position{Named: p.Named + 1}
	}
	return Position{p.Named, p.Unnamed + 1}
}

func (p Position) precedes(q Position) bool {
	return cmp.Or(cmp.Compare(p.Named, q.Named), cmp.Compare(p.Unnamed, q.Unnamed)) < 0
}

// Mark is a moment in the statements of a [Watch]. The zero value is its start.
type Mark int

// Watch follows the statements of one key. It is safe for concurrent use.
type Watch struct {
	words    []string
	database *Database

	mu     sync.Mutex
	seen   []sighting
	latest map[*connection]*statement
	traps  []*Trap
}

// sighting is what a watch keeps of a statement.
type sighting struct {
	sender string
	named  bool
}

// Follow attributes the statements that name no key to w, until another watch is followed. The caller
// must keep the requests for other keys idle or held.
func (w *Watch) Follow() {
	w.database.mu.Lock()
	defer w.database.mu.Unlock()
	w.database.followed = w
}

// Unfollow ends [Watch.Follow]. The watch still gets the COMMITs of its transactions.
func (w *Watch) Unfollow() {
	w.database.mu.Lock()
	defer w.database.mu.Unlock()
	if w.database.followed == w {
		w.database.followed = nil
	}
}

func (w *Watch) observe(s *statement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.seen) == statementsMax {
		return
	}
	w.seen = append(w.seen, s.sighting)
	w.latest[s.conn] = s
	for _, t := range w.traps {
		if !t.from(s.sender) || isClosed(t.opened) || t.Caught() {
			continue
		}
		if t.reached = t.reached.next(s.sighting); !t.reached.precedes(t.target) {
			s.traps = append(s.traps, t)
			t.held.Store(s)
		}
	}
}

// Mark returns the present moment.
func (w *Watch) Mark() Mark {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Mark(len(w.seen))
}

// Trace returns the positions of the statements since a mark.
func (w *Watch) Trace(from Senders, since Mark) []Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.trace(from, since)
}

func (w *Watch) trace(from Senders, since Mark) (positions []Position) {
	var p Position
	for _, s := range w.seen[since:] {
		if from(s.sender) {
			p = p.next(s)
			positions = append(positions, p)
		}
	}
	return positions
}

// Blocked reports whether a sender has waited so long for the response to a statement.
func (w *Watch) Blocked(from Senders, d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.latest {
		waiting := !isClosed(s.answered) && !s.conn.clientClosed.Load()
		if from(s.sender) && waiting && time.Since(s.received) >= d {
			return true
		}
	}
	return false
}

// Trap returns a trap for the statement at a position since a mark, or for the next one if the sender
// skips that position. It returns false, and a trap that stays empty, if the position has passed.
func (w *Watch) Trap(from Senders, since Mark, target Position) (t *Trap, inTime bool) {
	t = &Trap{from: from, target: target, opened: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if past := w.trace(from, since); len(past) > 0 {
		t.reached = past[len(past)-1]
	}
	if !t.reached.precedes(target) {
		return t, false
	}
	w.traps = append(w.traps, t)
	return t, true
}

// ReleaseAll releases all traps of the watch.
func (w *Watch) ReleaseAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, t := range w.traps {
		t.Release()
	}
	w.traps = nil
}
