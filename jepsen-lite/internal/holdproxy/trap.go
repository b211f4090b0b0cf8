package holdproxy

import (
	"context"
	"sync"
	"sync/atomic"
)

// Trap holds one statement, and all that follows on its connection. It is safe for concurrent use.
type Trap struct {
	from    Senders
	target  Position
	reached Position // guarded by the mutex of the Watch
	held    atomic.Pointer[statement]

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

// Mute drops all further responses on the statement's connection. Call [Trap.Disconnect] afterwards.
func (t *Trap) Mute() {
	if s := t.held.Load(); s != nil {
		s.conn.muted.Store(true)
	}
}

// HoldResponses delays all further responses on the statement's connection, until release is called.
// The statement must have been caught.
func (t *Trap) HoldResponses() (release func()) {
	c := t.held.Load().conn
	c.responding.Lock()
	return c.responding.Unlock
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
