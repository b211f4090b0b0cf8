package sqlstate

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/placement"
)

// successPollInterval is how soon a check that waits for its probe notices another success. Polling spares
// each write a signal.
const successPollInterval = 100 * time.Millisecond

// watchedRows is the default health check. It runs no statement while the application's own succeed, so it
// needs no connection of its own, and does not take a busy pool for a lost database.
type watchedRows struct {
	rowAccess
	// probe tells a lost database from a statement that has failed for a reason of its own.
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

func (w *watchedRows) write(ctx context.Context, id placement.Identity, epoch placement.Epoch, value sql.NullString) error {
	return w.record(w.rowAccess.write(ctx, id, epoch, value))
}

func (w *watchedRows) record(err error) error {
	w.isFailing.Store(err != nil)
	if err == nil {
		w.successes.Add(1)
	}
	return err
}

// check fails if the latest statement has failed, and none succeeds before the probe or ctx has ended.
func (w *watchedRows) check(ctx context.Context) error {
	successes := w.successes.Load()
	if !w.isFailing.Load() {
		return nil
	}
	probe := w.joinProbe()
	for w.successes.Load() == successes { // in an overload, the probe may only be waiting for its turn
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

// joinProbe starts a probe, unless one is running. It outlasts the check, or it could never connect past a
// silent host.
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
