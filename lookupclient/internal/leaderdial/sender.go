package leaderdial

import (
	"context"
	"sync/atomic"
	"time"
)

// evictInterval is how often an accepted stream checks the one that has the slot.
const evictInterval = 20 * time.Millisecond

// senderSlot lets one of an attempt's streams exchange the first message. An HTTP/2 proxy accepts a
// connection even if the server behind it is unresponsive. So a stream that a server has accepted takes
// the slot from one that none has.
type senderSlot struct {
	taken  chan struct{} // capacity 1
	holder atomic.Pointer[Stream]
}

func newSenderSlot() *senderSlot { return &senderSlot{taken: make(chan struct{}, 1)} }

// acquire waits until s has the slot, or ctx is done.
func (x *senderSlot) acquire(ctx context.Context, s *Stream) error {
	var overdue <-chan time.Time
	for accepted := s.accepted; ; {
		select {
		case x.taken <- struct{}{}:
			x.holder.Store(s)
			return nil
		case <-accepted:
			accepted, overdue = nil, time.After(0)
		case <-overdue: // repeated, because another stream may get the slot first
			if holder := x.holder.Load(); holder != nil && !holder.isAccepted() {
				holder.cancel()
			}
			overdue = time.After(evictInterval)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// release frees the slot.
func (x *senderSlot) release() {
	x.holder.Store(nil)
	<-x.taken
}

// isAccepted reports whether a server has accepted the stream that has the slot.
func (x *senderSlot) isAccepted() bool {
	holder := x.holder.Load()
	return holder != nil && holder.isAccepted()
}
