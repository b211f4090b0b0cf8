package connpool

import (
	"container/list"
	"context"
	"fmt"
	"net"
	"os"
	"time"
)

var errNoConnection = fmt.Errorf("the service has had no free connection: %w", os.ErrDeadlineExceeded)

// queue holds the requests that find no idle connection while the service is not accepting new ones.
// Each connection that becomes free goes to the oldest of them.
//
// A request that is written to a new connection must wait for that one. An event loop accepts only one
// in each round, so thousands in its listen backlog would be served one in each round, and the pool would
// close the other connections to give them turns. Each request would then cost a connection, and few
// would share a statement, for as long as the backlog lasts.
//
// The pool's mutex guards all fields.
type queue struct {
	waiters list.List // of chan *conn, oldest first; nil tells a request to dial
	freed   time.Time // when a connection last became reusable

	watched  net.Conn  // the new connection that the next check looks at
	dialed   time.Time // of watched
	isBehind bool      // the last check found it in the listen backlog
	batch    int       // how many requests the last check has let dial
	hasTimer bool
}

// join returns the request's place in the queue, or nil if it should dial.
func (q *queue) join() *list.Element {
	if !q.isBehind && q.waiters.Len() == 0 {
		return nil
	}
	return q.waiters.PushBack(make(chan *conn, 1))
}

// grant gives c to the oldest request, and reports whether there is one. If c is nil, that request dials.
func (q *queue) grant(c *conn) bool {
	oldest := q.waiters.Front()
	if oldest != nil {
		q.waiters.Remove(oldest).(chan *conn) <- c
	}
	return oldest != nil
}

// await waits at a place in the queue. It returns a free connection, or nil if the request should dial.
func (p *Pool) await(ctx context.Context, place *list.Element) (*conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.Timeout, errNoConnection)
	defer cancel()
	granted := place.Value.(chan *conn)
	select {
	case c := <-granted:
		return c, nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	p.queue.waiters.Remove(place) // does nothing after a grant
	p.mu.Unlock()
	if len(granted) > 0 {
		if c := <-granted; c != nil && !p.put(c) {
			c.retire()
		}
	}
	return nil, context.Cause(ctx)
}

// replace lets a waiting request dial in the place of a connection that cannot be reused.
func (p *Pool) replace() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.grant(nil)
}

// watch takes a new connection. The service accepts them in order, so a check looks at only one: the
// first since the last check, or the last of a batch.
func (p *Pool) watch(socket net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := &p.queue
	if q.watched == nil || (q.batch > 0 && !q.isBehind) {
		q.watched, q.dialed = socket, time.Now()
	}
	if !q.hasTimer {
		q.hasTimer = true
		time.AfterFunc(stallTime, p.checkQueue)
	}
}

// checkQueue runs once in each [stallTime], until the queue is empty and the service has accepted the
// watched connection. While the service keeps up, each check lets twice as many requests dial, so slow
// requests and long polls soon have their own connections.
func (p *Pool) checkQueue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	q, now := &p.queue, time.Now()
	// Unless connections become free, a request gains nothing here. Another worker may have a listen
	// backlog of its own, and the response timeout of a service that hangs must begin.
	isMoving := p.reuses(now) && now.Sub(q.freed) < queueTimeMax
	q.isBehind = isMoving && q.watched != nil && p.IsUnaccepted(q.watched)
	if q.isBehind && now.Sub(q.dialed) >= queueTimeMax {
		// The queue keeps all connections busy, and so the rounds long. The requests in the listen
		// backlog are older, so each of them gets a turn.
		p.backlog.turns, q.isBehind = p.backlog.waiting, false
	}
	switch {
	case q.isBehind:
		q.batch = 0
	case isMoving && q.watched == nil: // a busy agent has yet to dial, so the service has shown nothing
		q.batch = min(1, q.waiters.Len())
	default:
		q.watched, q.batch = nil, min(max(1, 2*q.batch), q.waiters.Len())
	}
	for range q.batch {
		q.grant(nil)
	}
	q.hasTimer = q.isBehind || q.batch > 0
	if q.hasTimer {
		time.AfterFunc(stallTime, p.checkQueue)
	}
}
