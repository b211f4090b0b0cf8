package agent

import "sync"

// event is something that happens at most once. It is safe for concurrent use.
type event struct {
	done chan struct{} // closed by fire
	once sync.Once
}

func newEvent() *event { return &event{done: make(chan struct{})} }

func (e *event) fire() { e.once.Do(func() { close(e.done) }) }

func (e *event) hasFired() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}
