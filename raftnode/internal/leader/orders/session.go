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

const (
	// droppableMax is how many droppable orders may be queued for a member.
	droppableMax = 1 << 15
	// droppableBatch is how many of them [Session.Next] returns, and so how many another order waits for.
	droppableBatch = 1 << 10
)

// Action is what an [Order] asks of a member.
type Action uint8

const (
	// Activate asks the owner of a placement to start it.
	Activate Action = iota
	// Stop asks the owner to stop and release it. A candidate that was skipped also gets this order.
	Stop
	// Adopt informs the owner of a placement that settled without an activation.
	Adopt
	// Alarm asks the owner to call the alarm callback.
	Alarm
)

// Order is a message to a member about one placement.
type Order struct {
	Identity placement.Identity
	Epoch    placement.Epoch
	Action   Action
	// Pinned indicates that the member to activate has placed the identity on itself.
	Pinned bool
}

// For returns the order for a placement that is pending or draining.
func For(id placement.Identity, e placement.Entry) Order {
	if e.Draining {
		return Order{Identity: id, Epoch: e.Epoch, Action: Stop}
	}
	return Order{Identity: id, Epoch: e.Epoch, Action: Activate, Pinned: e.Reason == placement.ReasonPinned}
}

// Session is the queue of orders for one connected member.
type Session struct {
	// Incarnation identifies the member.
	Incarnation placement.Incarnation

	mu        sync.Mutex
	orders    []Order
	limit     int // maximum length of orders
	droppable []Order
	err       error
	signal    chan struct{}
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

// SendDroppable queues orders that the leader will repeat anyway. They follow all others, and are
// dropped if too many are queued.
func (s *Session) SendDroppable(orders ...Order) {
	s.mu.Lock()
	if s.err == nil && len(s.droppable)+len(orders) <= droppableMax {
		s.droppable = append(s.droppable, orders...)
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

// Next waits for orders and returns them in sequence. It returns the context's error, or the
// error that ended the session.
func (s *Session) Next(ctx context.Context) ([]Order, error) {
	for {
		orders, err := s.take()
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

// take removes all queued orders, and one batch of the droppable ones.
func (s *Session) take() ([]Order, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(len(s.droppable), droppableBatch)
	orders := append(s.orders, s.droppable[:n]...)
	s.orders, s.droppable = nil, s.droppable[n:]
	if len(s.droppable) == 0 {
		s.droppable = nil // frees the array
	}
	return orders, s.err
}
