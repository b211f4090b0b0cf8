package sqlstate

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/placement"
)

// successPollInterval is how often a check that is waiting for its probe looks whether another statement has
// succeeded. The check polls, so that a write need not signal anything.
const successPollInterval = 100 * time.Millisecond

// watchedRows wraps a rowAccess, and derives the default health check from the outcomes of its claims and
// writes.
//
// While those succeed, the check runs no statement. So it needs no connection of its own, and does not
// mistake a busy pool for a lost database.
type watchedRows struct {
	rowAccess
	// probe runs a statement that concerns no identity. After a failed claim or write, it distinguishes a
	// lost database from a failure of that one statement.
	probe func() error

	isFailing atomic.Bool // the latest claim, write or probe has failed
	successes atomic.Uint64

	mu      sync.Mutex
	pending *pendingProbe // nil unless one is running
}

func (w *watchedRows) claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (isEmpty bool, err error) {
	isEmpty, err = w.rowAccess.claim(ctx, id, epoch)
	return isEmpty, w.record(err)
}

func (w *watchedRows) write(ctx context.Context, row rowWrite) (version int64, err error) {
	version, err = w.rowAccess.write(ctx, row)
	return version, w.record(err)
}

func (w *watchedRows) record(err error) error {
	w.isFailing.Store(err != nil)
	if err == nil {
		w.successes.Add(1)
	}
	return err
}

// check returns nil if the latest statement has succeeded. Otherwise it waits for a probe, and returns the
// probe's result. It returns nil earlier if any other statement succeeds, and an error if ctx is done first.
func (w *watchedRows) check(ctx context.Context) error {
	successes := w.successes.Load()
	if !w.isFailing.Load() {
		return nil
	}
	probe := w.joinProbe()
	// In an overload, the probe may wait long for a connection, although other statements succeed.
	for w.successes.Load() == successes {
		select {
		case <-probe.done:
			return probe.err
		case <-ctx.Done():
			return fmt.Errorf("a statement has failed, and the database does not respond: %w", ctx.Err())
		case <-time.After(successPollInterval):
		}
	}
	return nil
}

// joinProbe returns the running probe, or starts one. A probe may outlast the check that has started it. If
// the first host of a database does not respond, a connection to the next host takes longer than one check.
func (w *watchedRows) joinProbe() *pendingProbe {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending == nil {
		w.pending = startProbe(func() error {
			defer w.endProbe()
			return w.record(w.probe())
		})
	}
	return w.pending
}

func (w *watchedRows) endProbe() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = nil
}
