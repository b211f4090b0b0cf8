package cache

import (
	"sync"

	"github.com/berth/berth/placement"
)

// Subscribers wakes the callers that wait for an identity to change. Notifications that a
// subscriber has not received yet merge into one. The zero value is ready to use.
type Subscribers struct {
	mu   sync.Mutex
	byID map[placement.Identity]map[chan struct{}]struct{}
}

// Subscribe returns a channel that receives the notifications for id until stop is called.
func (s *Subscribers) Subscribe(id placement.Identity) (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[placement.Identity]map[chan struct{}]struct{}{}
	}
	if s.byID[id] == nil {
		s.byID[id] = map[chan struct{}]struct{}{}
	}
	s.byID[id][c] = struct{}{}
	return c, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if delete(s.byID[id], c); len(s.byID[id]) == 0 {
			delete(s.byID, id)
		}
	}
}

// Notify wakes the subscribers of id. It does not block.
func (s *Subscribers) Notify(id placement.Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wake(s.byID[id])
}

// NotifyAll wakes all subscribers. It does not block.
func (s *Subscribers) NotifyAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, channels := range s.byID {
		wake(channels)
	}
}

func wake(channels map[chan struct{}]struct{}) {
	for c := range channels {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
