package holdproxy

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Senders selects senders by their names.
type Senders func(name string) bool

// Watch follows the statements of one key. It is safe for concurrent use.
type Watch struct {
	words []string

	mu     sync.Mutex
	counts map[string]int        // by sender
	latest map[string]*statement // by sender
	traps  []*Trap
}

func (w *Watch) observe(sender string, s *statement) {
	if !slices.ContainsFunc(w.words, func(word string) bool { return bytes.Contains(s.data, []byte(word)) }) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[sender]++
	w.latest[sender] = s
	for _, t := range w.traps {
		if !t.from(sender) || isClosed(t.opened) {
			continue
		}
		if t.remaining--; t.remaining == 0 {
			s.traps = append(s.traps, t)
			t.held.Store(s)
		}
	}
}

// Count returns the number of statements so far.
func (w *Watch) Count(from Senders) (total int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for sender, n := range w.counts {
		if from(sender) {
			total += n
		}
	}
	return total
}

// Blocked reports whether a sender has waited so long for the response to its latest statement.
func (w *Watch) Blocked(from Senders, d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for sender, s := range w.latest {
		waiting := !isClosed(s.answered) && !s.conn.clientClosed.Load()
		if from(sender) && waiting && time.Since(s.received) >= d {
			return true
		}
	}
	return false
}

// Trap returns a trap for the nth statement from now on, starting at 1.
func (w *Watch) Trap(from Senders, nth int) *Trap {
	t := &Trap{from: from, remaining: nth, opened: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.traps = append(w.traps, t)
	return t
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

// Trap holds one statement, and all that follows on its connection. It is safe for concurrent use.
type Trap struct {
	from      Senders
	remaining int // guarded by the mutex of the Watch
	held      atomic.Pointer[statement]

	once      sync.Once
	opened    chan struct{}
	discarded bool // set before opened is closed
}

// Caught reports whether the statement has reached the trap.
func (t *Trap) Caught() bool { return t.held.Load() != nil }

// Release sends the statement to the database. A trap that is still empty stays empty.
func (t *Trap) Release() { t.once.Do(func() { close(t.opened) }) }

// Discard drops the statement, and closes its connection.
func (t *Trap) Discard() {
	t.once.Do(func() {
		t.discarded = true
		close(t.opened)
	})
}

// Disconnect closes the sender's side of the connection. The statement stays held.
func (t *Trap) Disconnect() {
	if s := t.held.Load(); s != nil {
		_ = s.conn.client.Close()
	}
}

// Answered reports whether the database has responded since the statement was sent.
func (t *Trap) Answered() bool { return t.Caught() && isClosed(t.held.Load().answered) }

// DatabaseLeft reports whether the database's side of the connection is closed.
func (t *Trap) DatabaseLeft() bool { return t.Caught() && isClosed(t.held.Load().conn.serverClosed) }

// SenderLeft reports whether the sender's side of the connection is closed.
func (t *Trap) SenderLeft() bool { return t.Caught() && t.held.Load().conn.clientClosed.Load() }

// awaitRelease reports whether the statement may be sent.
func (t *Trap) awaitRelease(ctx context.Context) bool {
	select {
	case <-t.opened:
		return !t.discarded
	case <-ctx.Done():
		return false
	}
}
