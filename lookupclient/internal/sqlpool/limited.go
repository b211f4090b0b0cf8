package sqlpool

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// This file queues the statements of a *sql.DB that has a limit. For a statement in its own queue,
// database/sql dials without a deadline, and one dial at a time. A dial to a dead address would then stop
// the pool for minutes.

// dialTimeout limits each dial of such a pool. It exceeds the default WriteTimeout, so that a driver with
// that connect timeout still reaches its second host.
const dialTimeout = 15 * time.Second

// lottery gives each free place to a random waiter, as database/sql does. In the order of arrival, each
// statement in a stall would get its turn just before its deadline, and cost a connection.
type lottery struct {
	mu      sync.Mutex
	free    int
	waiters []chan struct{} // closed for the winner
}

func (l *lottery) acquire(ctx context.Context) error {
	l.mu.Lock()
	if l.free > 0 {
		l.free--
		l.mu.Unlock()
		return nil
	}
	won := make(chan struct{})
	l.waiters = append(l.waiters, won)
	l.mu.Unlock()

	select {
	case <-won:
		return nil
	case <-ctx.Done():
		if !l.withdraw(won) { // it has won meanwhile
			l.release()
		}
		return ctx.Err()
	}
}

// withdraw reports whether a waiter was still waiting.
func (l *lottery) withdraw(waiter chan struct{}) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiters, waiter)
	if i >= 0 {
		l.remove(i)
	}
	return i >= 0
}

func (l *lottery) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiters) == 0 {
		l.free++
		return
	}
	i := rand.N(len(l.waiters))
	close(l.waiters[i])
	l.remove(i)
}

func (l *lottery) remove(i int) {
	last := len(l.waiters) - 1
	l.waiters[i] = l.waiters[last]
	l.waiters = l.waiters[:last]
}

// connectContext returns the context in which a statement takes its connection. If a limited pool must
// dial for that, the dial may outlast the statement, and serve a later one.
func (db *DB) connectContext(ctx context.Context) (context.Context, context.CancelFunc) {
	isLimited := db.pool != nil && db.pool.limited != nil
	if !isLimited || db.std.Stats().Idle > 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithoutCancel(ctx), dialTimeout)
}
