package sqlpool

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// This file queues the statements of a *sql.DB that has a limit on open connections, so that they never wait
// in the queue of database/sql. For a statement in that queue, database/sql dials without a deadline, and
// makes only one such dial at a time. One dial to a dead address would then block the pool for minutes.

// dialTimeout limits each dial of a pool that has a limit. It exceeds the default WriteTimeout. So if a
// driver's connect timeout is as long as WriteTimeout, the driver still has time to try its second host.
const dialTimeout = 15 * time.Second

// lottery is a semaphore that gives each free place to a random waiter, as database/sql does. First come,
// first served would be worse while the database stalls: each statement would get its connection just before
// its deadline, time out, and so cause that connection to be closed.
type lottery struct {
	mu      sync.Mutex
	free    int
	waiters []chan struct{} // closing a channel gives its waiter a place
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
		if !l.withdraw(won) { // the waiter has got a place meanwhile, and must pass it on
			l.release()
		}
		return ctx.Err()
	}
}

// withdraw removes a waiter. It returns false if the waiter has already got a place.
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

// connectContext returns the context with which a statement takes its connection. If the pool has a limit and
// no idle connection, it must dial. That dial gets its own timeout instead of the statement's, so that a slow
// dial can still finish, and provide the connection for a later statement.
func (db *DB) connectContext(ctx context.Context) (context.Context, context.CancelFunc) {
	isLimited := db.pool != nil && db.pool.limited != nil
	if !isLimited || db.std.Stats().Idle > 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithoutCancel(ctx), dialTimeout)
}
