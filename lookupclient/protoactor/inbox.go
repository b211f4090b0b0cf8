package protoactor

import "sync"

// inbox holds messages until it is opened, then passes them on in order, and rejects them once it
// is closed. It holds no lock during a delivery, which may block or run the actor.
type inbox struct {
	mu         sync.Mutex
	held       []any
	deliver    func(message any) // nil until the held messages have been delivered
	closed     bool
	delivering sync.WaitGroup
}

// put reports whether the inbox accepted the message.
func (b *inbox) put(message any) bool {
	b.mu.Lock()
	deliver, closed := b.deliver, b.closed
	switch {
	case closed:
	case deliver == nil:
		b.held = append(b.held, message)
	default:
		b.delivering.Add(1)
	}
	b.mu.Unlock()
	if !closed && deliver != nil {
		defer b.delivering.Done()
		deliver(message)
	}
	return !closed
}

// open delivers the held messages, even if the inbox has been closed since it accepted them.
func (b *inbox) open(deliver func(message any)) {
	for {
		b.mu.Lock()
		held := b.held
		b.held = nil
		if held == nil {
			b.deliver = deliver
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		for _, message := range held {
			deliver(message)
		}
	}
}

func (b *inbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}

func (b *inbox) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}

// drain closes the inbox, waits for the deliveries in progress, and returns the messages that it
// holds because it was never opened. It must not run concurrently with open.
func (b *inbox) drain() []any {
	b.close()
	b.delivering.Wait()
	held := b.held
	b.held = nil
	return held
}
