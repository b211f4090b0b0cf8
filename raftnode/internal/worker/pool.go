// Package worker runs short tasks on goroutines that it reuses. A new goroutine starts with a small
// stack, and a task with deep calls has to copy that stack several times while it grows. On the path
// of every commit this costs more than the task's own work. A reused goroutine keeps its stack.
package worker

import (
	"sync"
	"sync/atomic"
)

// idleMax is how many goroutines of a pool wait for a task at most.
const idleMax = 8

// Pool runs tasks. It never makes a task wait. It is safe for concurrent use.
type Pool struct {
	stop    <-chan struct{}
	tasks   chan func()
	idle    atomic.Int32
	workers sync.WaitGroup
}

// NewPool returns a pool whose idle goroutines exit once stop is closed.
func NewPool(stop <-chan struct{}) *Pool { return &Pool{stop: stop, tasks: make(chan func())} }

// Go runs task on an idle goroutine, or on a new one if none is idle.
func (p *Pool) Go(task func()) {
	select {
	case p.tasks <- task:
	default:
		p.workers.Go(func() {
			for ; task != nil; task = p.next() {
				task()
			}
		})
	}
}

// next waits for a task. It returns nil if the goroutine should exit.
func (p *Pool) next() func() {
	defer p.idle.Add(-1)
	if p.idle.Add(1) > idleMax {
		return nil
	}
	select {
	case task := <-p.tasks:
		return task
	case <-p.stop:
		return nil
	}
}

// Wait waits for all tasks and goroutines. Call it after stop is closed and the last call of Go.
func (p *Pool) Wait() { p.workers.Wait() }
