package lookupclient

import "sync"

// fifoSemaphore is a counting semaphore that grants slots in FIFO order. Unlike x/sync/semaphore,
// it separates queueing from waiting: the member's loop queues activations in order without
// blocking, and their goroutines wait.
type fifoSemaphore struct {
	mu      sync.Mutex
	free    int
	waiting []*semaphoreTicket
}

type semaphoreTicket struct {
	granted  chan struct{} // closed when the ticket gets a slot
	released bool
}

// enqueue returns a ticket that is granted now or later. The caller must release it, even if it was
// never granted.
func (t *fifoSemaphore) enqueue() *semaphoreTicket {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := &semaphoreTicket{granted: make(chan struct{})}
	if t.free > 0 {
		t.free--
		close(x.granted)
	} else {
		t.waiting = append(t.waiting, x)
	}
	return x
}

func (t *fifoSemaphore) release(x *semaphoreTicket) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x.released = true
	select {
	case <-x.granted:
	default:
		return // it is skipped when it reaches the front of the queue
	}
	for len(t.waiting) > 0 {
		next := t.waiting[0]
		t.waiting = t.waiting[1:]
		if !next.released {
			close(next.granted)
			return
		}
	}
	t.free++
}
