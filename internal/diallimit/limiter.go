// Package diallimit keeps TLS handshakes from turning a backlog into an outage.
//
// Over HTTP/1.1, each concurrent request needs its own connection. net/http dials for every request
// that finds none idle, and finishes the dial even if the request gets another connection meanwhile.
// A stall of one second can therefore start thousands of handshakes. They take the CPU time that would
// clear the backlog, so the backlog grows, and starts more of them.
//
// A [Limiter] lets only a few dials to each address run at a time. The others wait in a queue, and are
// dropped if their request no longer needs them: see [Demand].
package diallimit

import (
	"context"
	"maps"
	"net"
	"sync"
	"time"
)

// queueLifetime is how long a queue is used. Deployments keep bringing new addresses, and an address can
// move to a more distant machine.
const queueLifetime = 10 * time.Minute

// DialFunc connects to an address, and completes the handshake. It must have its own timeout.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// Limiter limits the concurrent dials to each address. It is safe for concurrent use.
type Limiter struct {
	dial DialFunc

	mu     sync.Mutex
	queues map[string]*queue // by address
}

// New returns a limiter that connects with dial.
func New(dial DialFunc) *Limiter {
	return &Limiter{dial: dial, queues: map[string]*queue{}}
}

// Dial waits for its turn, and connects. It has the signature of [net/http.Transport.DialTLSContext].
func (l *Limiter) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	q, c := l.queueOf(address), &call{demand: demandOf(ctx), abort: abort, turn: make(chan error, 1)}
	if err := q.awaitTurn(ctx, c); err != nil {
		return nil, err
	}
	began := time.Now()
	conn, err := l.dial(ctx, address)
	switch {
	case err == nil:
		q.onSuccess(c, began)
	case ctx.Err() != nil:
		q.onCancel(c)
		err = context.Cause(ctx)
	default:
		q.onFailure(c, began, err)
	}
	return conn, err
}

func (l *Limiter) queueOf(address string) *queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q := l.queues[address]; q != nil && !q.hasExpired() {
		return q
	}
	// An expired queue still serves the dials that are in it.
	maps.DeleteFunc(l.queues, func(_ string, q *queue) bool { return q.hasExpired() })
	q := &queue{created: time.Now(), limit: limitMin, running: map[*call]bool{}}
	l.queues[address] = q
	return q
}
