//go:build linux

package database

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// softDeadline reports a deadline, and does not end at it. So the test needs no punctual goroutines.
type softDeadline struct {
	context.Context
	at time.Time
}

func (c softDeadline) Deadline() (time.Time, bool) { return c.at, true }

// Statements wait for the one connection of a pgx pool until they are late. After the first has
// wasted its turn, the others queue again.
func TestStore_LateStatementsRequeueInAPgxPool(t *testing.T) {
	t.Parallel()
	pool, acquires := newPoolOfOne(t)
	s, err := sqlstate.OpenPgxWith[int](t.Context(), pool, ownStatements)
	check(t, err)
	held, err := pool.Acquire(t.Context())
	check(t, err)
	defer held.Release()

	const statements = 20
	acquires.calls.Store(0)
	ctx := softDeadline{t.Context(), time.Now().Add(2 * time.Second)}
	var writes sync.WaitGroup
	for key := range statements {
		writes.Go(func() { _ = direct(s).Write(ctx, cart(key), 1, 1) }) // it fails, because nothing is claimed
	}
	proctest.Await(t, "all statements to be late", func() bool {
		return acquires.calls.Load() == statements && time.Now().After(ctx.at)
	})
	held.Release()
	writes.Wait()
	if got := acquires.calls.Load() - statements; got == 0 || got >= statements {
		t.Errorf("%d of %d statements have queued again, want some but not the first", got, statements)
	}
}
