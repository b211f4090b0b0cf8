// Package connlimit limits the client connections of a server, so that they cannot use up its file
// descriptors.
//
// At the limit, a [Table] closes old connections instead of rejecting new ones. A new connection
// may come from a member or a health check, and leaked connections would lock those out. It never
// closes the connection of a member.
//
// The table does not wrap connections, because gRPC tunes only a bare *net.TCPConn, and saves its
// read buffer while it is idle. It finds the closed ones by polling instead.
package connlimit

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// idleShare protects new connections, which are idle until their first call: up to 1/idleShare
	// of the limit may be idle before an idle connection is closed in preference to a busy one.
	idleShare = 8
	// batchShare makes the table free 1/batchShare of the limit at a time, because choosing the
	// connections takes a pass over all of them.
	batchShare = 64
	// acceptBackoff is the time between attempts to accept while the kernel lacks a resource.
	acceptBackoff = 50 * time.Millisecond
)

// Table tracks the open connections of one or more listeners.
type Table struct {
	limit   func() int
	onClose func(from net.Addr)
	clock   atomic.Uint64 // counts accepted connections; it orders their use without a system call

	mu      sync.Mutex
	conns   map[net.Conn]*Usage // may include closed ones
	sweepAt int                 // size at which closed connections are dropped
}

// New returns a Table. It calls limit for each new connection, and onClose for each connection that
// it closes or rejects.
func New(limit func() int, onClose func(from net.Addr)) *Table {
	return &Table{limit: limit, onClose: onClose, conns: map[net.Conn]*Usage{}}
}

// Usage records the calls on one connection. A nil *Usage records nothing.
type Usage struct {
	table   *Table
	raw     syscall.RawConn
	calls   atomic.Int32
	members atomic.Int32
	used    atomic.Uint64 // the table's clock when a call last began or ended
}

// Begin records the start of a call. member indicates a member's stream.
func (u *Usage) Begin(member bool) { u.add(member, 1) }

// End records the end of a call. It takes the same argument as [Usage.Begin].
func (u *Usage) End(member bool) { u.add(member, -1) }

func (u *Usage) add(member bool, n int32) {
	if u == nil {
		return
	}
	if member {
		u.members.Add(n)
	}
	u.calls.Add(n)
	if now := u.table.clock.Load(); u.used.Load() != now {
		u.used.Store(now)
	}
}

// Usage returns the record of a connection that one of the table's listeners has accepted. It
// returns nil if the connection is not tracked.
func (t *Table) Usage(c net.Conn) *Usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conns[c]
}

// Len returns the number of open connections.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweepLocked()
	return len(t.conns)
}

// sweepLocked drops the connections that were closed.
func (t *Table) sweepLocked() {
	maps.DeleteFunc(t.conns, func(_ net.Conn, u *Usage) bool { return u.raw.Control(func(uintptr) {}) != nil })
	t.sweepAt = 2*len(t.conns) + 64
}

// admit tracks a new connection, and returns those that must be closed. They include c if there is
// no room. A connection without a file descriptor is not tracked.
func (t *Table) admit(c net.Conn) (victims []net.Conn) {
	file, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return nil
	}
	limit := t.limit()
	t.mu.Lock()
	defer t.mu.Unlock()
	if full := len(t.conns) >= limit; full || len(t.conns) >= t.sweepAt {
		t.sweepLocked()
		if full {
			victims = t.evictLocked(limit-1-limit/batchShare, limit/idleShare)
		}
	}
	if len(t.conns) >= limit {
		return append(victims, c)
	}
	u := &Usage{table: t, raw: raw}
	u.used.Store(t.clock.Add(1))
	t.conns[c] = u
	return victims
}

// evictLocked drops and returns connections until at most keep are left, or only those of members.
// It takes the least recently used first: idle ones down to spareIdle, then busy ones, then the
// other idle ones.
func (t *Table) evictLocked(keep, spareIdle int) (victims []net.Conn) {
	type candidate struct {
		conn net.Conn
		used uint64
	}
	var idle, busy []candidate
	for c, u := range t.conns {
		switch {
		case u.members.Load() > 0:
		case u.calls.Load() > 0:
			busy = append(busy, candidate{c, u.used.Load()})
		default:
			idle = append(idle, candidate{c, u.used.Load()})
		}
	}
	for _, list := range [][]candidate{idle, busy} {
		slices.SortFunc(list, func(a, b candidate) int { return cmp.Compare(a.used, b.used) })
	}
	old := max(0, len(idle)-spareIdle)
	for _, c := range slices.Concat(idle[:old], busy, idle[old:]) {
		if len(t.conns) <= keep {
			break
		}
		delete(t.conns, c.conn)
		victims = append(victims, c.conn)
	}
	return victims
}

// Listener returns a listener whose connections count toward the table's limit.
func (t *Table) Listener(l net.Listener) net.Listener { return listener{l, t} }

type listener struct {
	net.Listener
	table *Table
}

// Accept implements [net.Listener]. It retries if the kernel lacks memory, for which gRPC and
// net/http would stop serving. They retry by themselves if it lacks file descriptors.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM) {
			time.Sleep(acceptBackoff)
			continue
		}
		if err != nil {
			return nil, err
		}
		victims := l.table.admit(c)
		for _, v := range victims {
			l.table.onClose(v.RemoteAddr())
			_ = v.Close()
		}
		if !slices.Contains(victims, c) {
			return c, nil
		}
	}
}
