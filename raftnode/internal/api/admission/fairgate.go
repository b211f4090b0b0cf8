package admission

import (
	"container/heap"
	"container/list"
	"context"
	"sync"
	"time"
)

// fairGate limits the work in progress, and shares that limit between clients. If the gate is
// full, callers wait, and the client that has the least work in progress is admitted next. A client
// that sends little is therefore served almost immediately, however much another one sends.
//
// The limit is the work that was finished in the previous gatePeriod, within fixed bounds. So it
// grows while work takes less than that period, and shrinks if it takes longer. A call is admitted
// whole if there is any room, so the limit can be exceeded by one call.
type fairGate struct {
	minLimit, maxLimit int // bounds of limit
	waitingMax         int // bound of waiting

	mu          sync.Mutex
	limit       int // bound of running
	finished    int // work released since periodStart
	periodStart time.Time
	running     int                    // work that is admitted and not released
	waiting     int                    // work that waits for admission
	clients     map[string]*gateClient // clients with work in progress or waiting
	queue       gateQueue              // clients with waiting work
	serial      uint64                 // of the newest waiter
}

// gatePeriod is how long admitted work should take at most.
const gatePeriod = 500 * time.Millisecond

type gateClient struct {
	name    string
	running int
	waiters list.List // of *gateWaiter, oldest first
	index   int       // in fairGate.queue, if it has waiters
}

type gateWaiter struct {
	size     int
	serial   uint64
	admitted chan struct{}
}

func newFairGate(minLimit, maxLimit, waitingMax int) *fairGate {
	return &fairGate{
		minLimit: minLimit, maxLimit: maxLimit, waitingMax: waitingMax,
		limit: minLimit, periodStart: time.Now(), clients: map[string]*gateClient{},
	}
}

// enter admits work of the given size and returns a function that releases it, which may be called
// more than once. It returns nil if the work was not admitted within timeout or before ctx ended,
// or if too much is waiting. A client with nothing waiting may always wait.
func (g *fairGate) enter(ctx context.Context, client string, size int, timeout time.Duration) (release func()) {
	g.mu.Lock()
	c := g.clients[client]
	if c == nil {
		c = &gateClient{name: client}
		g.clients[client] = c
	}
	release = sync.OnceFunc(func() { g.release(c, size) })
	switch {
	case g.running < g.limit: // then no caller is waiting
		g.running, c.running = g.running+size, c.running+size
		g.mu.Unlock()
		return release
	case g.waiting >= g.waitingMax && c.waiters.Len() > 0:
		g.mu.Unlock()
		return nil
	}
	g.serial++
	w := &gateWaiter{size: size, serial: g.serial, admitted: make(chan struct{})}
	place := c.waiters.PushBack(w)
	g.waiting += size
	if c.waiters.Len() == 1 {
		heap.Push(&g.queue, c)
	}
	g.mu.Unlock()

	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-w.admitted:
		return release
	case <-timer.C:
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-w.admitted:
		return release
	default:
		g.dequeueLocked(c, place)
		return nil
	}
}

func (g *fairGate) release(c *gateClient, size int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running, c.running = g.running-size, c.running-size
	g.adaptLocked(size)
	if c.waiters.Len() > 0 {
		heap.Fix(&g.queue, c.index)
	} else if c.running == 0 {
		delete(g.clients, c.name)
	}
	for g.running < g.limit && len(g.queue) > 0 {
		next := g.queue[0]
		place := next.waiters.Front()
		w := place.Value.(*gateWaiter)
		g.running, next.running = g.running+w.size, next.running+w.size
		g.dequeueLocked(next, place)
		close(w.admitted)
	}
}

// discount records that some admitted work was rejected. Its release does not count as finished work,
// because it shows nothing about how much can be done in a period.
func (g *fairGate) discount(size int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.finished -= size
}

// adaptLocked counts finished work and, at the end of a period, sets the limit from it.
func (g *fairGate) adaptLocked(size int) {
	g.finished += size
	if elapsed := time.Since(g.periodStart); elapsed >= gatePeriod {
		perPeriod := int(time.Duration(g.finished) * gatePeriod / elapsed)
		g.limit = min(max(perPeriod, g.minLimit), g.maxLimit)
		g.finished, g.periodStart = 0, time.Now()
	}
}

// dequeueLocked removes a waiter that was admitted or has given up.
func (g *fairGate) dequeueLocked(c *gateClient, place *list.Element) {
	g.waiting -= c.waiters.Remove(place).(*gateWaiter).size
	if c.waiters.Len() > 0 {
		heap.Fix(&g.queue, c.index)
		return
	}
	heap.Remove(&g.queue, c.index)
	if c.running == 0 {
		delete(g.clients, c.name)
	}
}

// gateQueue is a heap of clients: the least work in progress first, then the oldest waiter.
type gateQueue []*gateClient

func (q gateQueue) Len() int { return len(q) }

func (q gateQueue) Less(i, j int) bool {
	if q[i].running != q[j].running {
		return q[i].running < q[j].running
	}
	return q[i].waiters.Front().Value.(*gateWaiter).serial < q[j].waiters.Front().Value.(*gateWaiter).serial
}

func (q gateQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *gateQueue) Push(x any) {
	c := x.(*gateClient)
	c.index = len(*q)
	*q = append(*q, c)
}

func (q *gateQueue) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last], *q = nil, (*q)[:last]
	return c
}
