package workload

import (
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/risk"
)

// pinInterval is how often a pinned identity is placed again. It is short so that the identity gets
// a new owner within a fraction of a lease after the old owner's lease expires.
const pinInterval = 150 * time.Millisecond

// pinnedKey returns the key of the identity that is pinned to member.
func pinnedKey(member string) string { return risk.PinnedPrefix + member }

// keepPinned keeps an identity placed until ctx is done, and moves it to member whenever possible.
// No client removes it, so every healthy member always owns something.
func (a *worker) keepPinned(ctx context.Context, member string) {
	id := a.identity(pinnedKey(member))
	for ctx.Err() == nil {
		op, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		owner, _ := a.Place(op, id) // the history records the error
		cancel()
		a.mu.Lock()
		a.kept[member] = owner == member
		a.mu.Unlock()
		if owner != "" && owner != member {
			op, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
			a.Move(op, id, member)
			cancel()
		}
		ctxtime.Sleep(ctx, pinInterval)
	}
}

// readerTimeout limits a reader's lookup. A partitioned server blocks lookups of identities that
// are not settled in its state. With a longer timeout, the reader would miss the period in which
// that server still serves the others.
const readerTimeout = 150 * time.Millisecond

// readLoop looks up the identities that other clients use, until ctx is done. Its lookups do not
// count against opsPerKeyMax.
func (a *worker) readLoop(ctx context.Context) {
	for ctx.Err() == nil {
		keys := a.pool.current()
		op, cancel := context.WithTimeout(context.WithoutCancel(ctx), readerTimeout)
		_ = a.LookupLeased(op, a.identity(keys[a.Random.IntN(len(keys))])) // the history records the result
		cancel()
		a.sleepBetweenOps(ctx)
	}
}
