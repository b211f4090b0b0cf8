package orders

import (
	"context"
	"fmt"
	"sync"

	"github.com/berth/berth/placement"
)

// QueueMax is how many orders may be queued for a member, in addition to those that its session
// starts with. If the queue overflows, the session ends, and the member gets its orders again when
// it reconnects.
const QueueMax = 1 << 16

// Order tells the owner of a placement to activate it or, if Stop is set, to stop and release it. A
// candidate that was skipped also gets a stop order.
type Order struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	Stop     bool
}

// Session is the queue of orders for one connected member.
type Session struct {
	// Incarnation identifies the member.
	Incarnation placement.Incarnation

	mu     sync.Mutex
	orders []Order
	limit  int // maximum length of orders
	err    error
	signal chan struct{}
}

// NewSession returns a session whose queue starts with the given orders.
func NewSession(inc placement.Incarnation, orders ...Order) *Session {
	return &Session{Incarnation: inc, orders: orders, limit: len(orders) + QueueMax, signal: make(chan struct{}, 1)}
}

// ErrTooSlow ends a session whose queue has overflowed.
var ErrTooSlow = fmt.Errorf("more than %d orders are queued for the member", QueueMax)

// Send queues orders. It does not block.
func (s *Session) Send(orders ...Order) {
	s.mu.Lock()
	switch {
	case s.err != nil: // the session has ended
	case len(s.orders)+len(orders) > s.limit:
		s.err, s.orders = ErrTooSlow, nil
	default:
		s.orders = append(s.orders, orders...)
	}
	s.mu.Unlock()
	s.notify()
}

// End ends the session with err, unless it has ended.
func (s *Session) End(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
	}
	s.mu.Unlock()
	s.notify()
}

// Ended reports whether the leader has ended the session.
func (s *Session) Ended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err != nil
}

func (s *Session) notify() {
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

// Next waits for orders and returns all that are queued. It returns the context's error, or the
// error that ended the session.
func (s *Session) Next(ctx context.Context) ([]Order, error) {
	for {
		s.mu.Lock()
		orders, err := s.orders, s.err
		s.orders = nil
		s.mu.Unlock()
		if err != nil {
			return nil, err
		}
		if len(orders) > 0 {
			return orders, nil
		}
		select {
		case <-s.signal:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
