package lookupclient

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file reads the rows of a State without their owners.

// sweepConcurrency is how many identities [State.Sweep] activates at a time.
const sweepConcurrency = 32

// StoredKey is an item of [State.List].
type StoredKey[T any] struct {
	Key   string
	Value T
	Jobs  []StoredJob
}

// StoredJob is a job that waits or runs, or a message that has yet to arrive.
type StoredJob struct {
	Name, ID string
	// To is the receiver of a message, and zero for a job.
	To placement.Identity
	// At is the time of the next attempt.
	At time.Time
	// Attempts counts the recorded attempts, and Error is the beginning of the last failure.
	Attempts int
	Error    string
}

// List yields the keys of a kind that have a value, a job or a pending message, in the order of their bytes.
// It reads one row at a time from the database, and activates nothing, so any process may call it.
//
// A row that cannot be decoded is yielded with its Key and an error. Any other error is the last item.
// That is [ErrInvalid] unless package sqlstate has returned s.
func (s *State[T]) List(ctx context.Context, kind string) iter.Seq2[StoredKey[T], error] {
	return func(yield func(StoredKey[T], error) bool) {
		err := s.visitRows(ctx, kind, false, func(row *jobhook.Row[T]) bool {
			item, err := s.storedKeyOf(kind, row)
			hasOnlyReceipts := err == nil && !row.HasValue && len(item.Jobs) == 0
			return hasOnlyReceipts || yield(item, err)
		})
		if err != nil {
			yield(StoredKey[T]{}, err)
		}
	}
}

func (s *State[T]) storedKeyOf(kind string, row *jobhook.Row[T]) (StoredKey[T], error) {
	id, item := placement.Identity{Kind: kind, Key: row.Key}, StoredKey[T]{Key: row.Key}
	h, err := jobs.ParseHeader(row.Header)
	if err = cmp.Or(err, row.Err); err != nil {
		return item, fmt.Errorf("list %v: %w", id, err)
	}
	item.Value = row.Value
	if s.Prepare != nil {
		s.Prepare(id, &item.Value)
	}
	for _, e := range h.Entries() {
		if !e.Sent { // otherwise it has arrived, and only its receipt is left
			job := StoredJob{Name: e.Name, ID: e.ID, To: jobs.IdentityOf(e.To), At: time.UnixMilli(e.At), Attempts: e.Tries, Error: e.Error}
			item.Jobs = append(item.Jobs, job)
		}
	}
	return item, nil
}

// Sweep activates each key of a kind that has a job or a message, and returns how many there are. Call it
// after a restore of berth or of the database, once the service runs. A restore can lose the alarm that
// wakes a key for its jobs, and the owner sets that alarm again when it loads the key.
//
// The keys stay active until [Kind.IdleTimeout]. A key that fails does not stop the others, and Sweep
// then returns the first error. It is safe to repeat. The error is [ErrInvalid] unless package sqlstate has
// returned s, or if the kind settles on placement, where only a request activates a key.
func (s *State[T]) Sweep(ctx context.Context, client *Client, kind string) (activated int, _ error) {
	info, _, err := client.Kind(ctx, kind)
	if err != nil {
		return 0, fmt.Errorf("sweep %s: %w", kind, err)
	}
	if info.Settle == placement.SettleOnPlace {
		return 0, fmt.Errorf("%w: sweep %s: the kind settles on placement, so send a request to each key of State.List", ErrInvalid, kind)
	}
	var placing errgroup.Group
	placing.SetLimit(sweepConcurrency)
	var placed atomic.Int64
	err = s.visitRows(ctx, kind, true, func(row *jobhook.Row[T]) bool {
		if h, err := jobs.ParseHeader(row.Header); err == nil && !h.HasEntries() {
			return true
		}
		id := placement.Identity{Kind: kind, Key: row.Key}
		placing.Go(func() error {
			if _, _, err := client.Place(ctx, id); err != nil {
				return fmt.Errorf("sweep %v: %w", id, err)
			}
			placed.Add(1)
			return nil
		})
		return true
	})
	err = cmp.Or(err, placing.Wait())
	return int(placed.Load()), err
}

// visitRows calls visit for the rows of a kind, until that returns false.
func (s *State[T]) visitRows(ctx context.Context, kind string, needsHeader bool, visit func(*jobhook.Row[T]) bool) error {
	if err := placement.ValidateKind(kind); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if s.nextRow == nil {
		return fmt.Errorf("%w: only a State of package sqlstate can list its rows", ErrInvalid)
	}
	for after := (placement.Identity{Kind: kind}); ; {
		row, err := s.nextRow(ctx, after, needsHeader)
		if err != nil || row == nil || !visit(row) {
			return err
		}
		after.Key = row.Key
	}
}
