package route

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// trustTime is the longest that a connection is known to lead to a member. It is limited because
	// a proxy may be in between.
	trustTime = time.Minute
	// A member may take reconnectTime to find a new leader. It is checked every verifyInterval.
	reconnectTime, verifyInterval = 2 * time.Second, 100 * time.Millisecond
	// verifyTimeout limits one check.
	verifyTimeout = time.Second
)

// ErrNotOwner is why a response is discarded.
var ErrNotOwner = errors.New("the response has no mark, and the member is not known to be running: another process may have its address")

// Conn identifies a connection to an owner's address.
type Conn struct {
	address string
	local   *net.TCPAddr // the same pointer for as long as the connection lasts; nil if unknown
}

// ConnOf returns the connection to address that has the given local address, which may be nil.
func ConnOf(address string, local net.Addr) Conn {
	tcp, _ := local.(*net.TCPAddr)
	return Conn{address, tcp}
}

// Conns records the connections that lead to a member, and not to a process that has taken over a
// dead member's address. It is safe for concurrent use.
type Conns struct {
	cluster Cluster

	mu      sync.RWMutex
	trusted map[Conn]bool // discarded trustTime after its first entry, so that requests read no clock
}

// Trusted reports whether c is known to lead to a member.
func (s *Conns) Trusted(c Conn) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.trusted[c]
}

// Verify decides whether a response on c, which is not trusted, came from the target's member. If
// so, it trusts c from now on.
//
// A mark proves it. A response without one comes from the member's middleware, or from another
// process. That process can have the address only if the member is not running, so Verify then checks
// that with the cluster. While the cluster is unavailable, only a mark counts, which may also be that
// of another response on c.
func (s *Conns) Verify(ctx context.Context, t Target, c Conn, marked bool) error {
	for begin := time.Now(); !marked && !s.trustedSince(c) && s.absent(t); {
		if time.Since(begin) >= reconnectTime {
			return ErrNotOwner
		}
		select {
		case <-time.After(verifyInterval):
		case <-ctx.Done():
			return errors.Join(ErrNotOwner, context.Cause(ctx))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trusted == nil {
		s.trusted = map[Conn]bool{}
		time.AfterFunc(trustTime, s.expire)
	}
	s.trusted[c] = true
	return nil
}

// trustedSince reports whether another response has verified c. Connections without a local address
// cannot be told apart.
func (s *Conns) trustedSince(c Conn) bool { return c.local != nil && s.Trusted(c) }

func (s *Conns) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trusted = nil
}

// absent does not use the request's context, whose end would read as an unavailable cluster.
func (s *Conns) absent(t Target) bool {
	ctx, cancel := context.WithTimeout(context.Background(), verifyTimeout)
	defer cancel()
	return s.cluster.Absent(ctx, t)
}
