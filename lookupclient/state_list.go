package lookupclient

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/placement"
)

// This file reads the rows of a State directly from the database, without asking their owners.

// StoredKey is the stored value of one key, with its jobs and pending messages. It is an item of
// [State.List].
type StoredKey[T any] struct {
	Key   string
	Value T
	Jobs  []StoredJob
}

// StoredJob is a job that is waiting or running, or a message that has not yet arrived.
type StoredJob struct {
	Name, ID string
	// To is the receiver of a message, and zero for a job.
	To placement.Identity
	// At is when the next attempt is due. It is in the past while an outage or a missing handler delays it.
	At time.Time
	// Attempts counts the handler's own failures. Error is the beginning of the last error, whatever its cause.
	Attempts int
	Error    string
}

// List yields the keys of a kind that have a value, a job or a pending message, in the order of their bytes.
// It reads the table in pages, and activates nothing, so any process may call it.
//
// If a row cannot be decoded, List yields its Key with an error, and continues. Any other error is the last
// item. List fails with [ErrInvalid] if s does not come from package sqlstate.
func (s *State[T]) List(ctx context.Context, kind string) iter.Seq2[StoredKey[T], error] {
	return func(yield func(StoredKey[T], error) bool) {
		err := s.visitRows(ctx, kind, false, func(row *jobhook.Row[T]) bool {
			item, err := s.storedKeyOf(kind, row)
			hasOnlyRecords := err == nil && !row.HasValue && len(item.Jobs) == 0
			return hasOnlyRecords || yield(item, err)
		})
		if err != nil {
			yield(StoredKey[T]{}, err)
		}
	}
}

func (s *State[T]) storedKeyOf(kind string, row *jobhook.Row[T]) (StoredKey[T], error) {
	id, item := placement.Identity{Kind: kind, Key: row.Key}, StoredKey[T]{Key: row.Key}
	h, err := jobrow.ParseHeader(row.Header)
	if err = cmp.Or(err, row.Err); err != nil {
		return item, fmt.Errorf("list %v: %w", id, err)
	}
	item.Value = row.Value
	if s.Prepare != nil {
		s.Prepare(id, &item.Value)
	}
	for _, e := range h.Entries() {
		// A sent message has arrived. Its entry stays only until the receiver has forgotten the delivery record.
		if !e.Sent {
			job := StoredJob{Name: e.Name, ID: e.ID, To: jobrow.IdentityOf(e.To), At: time.UnixMilli(e.At), Attempts: e.Tries, Error: e.Error}
			item.Jobs = append(item.Jobs, job)
		}
	}
	return item, nil
}

// Sweep activates each key of a kind that has a job or a message, and returns the number of keys that it has
// activated. A restore of the database can bring back a job without the alarm that wakes its key, and an owner
// sets that alarm again when it loads the key. After a restore of berth, the members sweep by themselves.
//
// The keys stay active until [Kind.IdleTimeout]. If a key fails to activate, Sweep continues with the others,
// and then returns the first error. It is safe to repeat.
//
// Sweep returns [ErrInvalid] if s does not come from package sqlstate. It also does if the kind settles on
// placement, because only a request activates a key of such a kind.
func (s *State[T]) Sweep(ctx context.Context, client *Client, kind string) (activated int, _ error) {
	info, _, err := client.Kind(ctx, kind)
	if err != nil {
		return 0, fmt.Errorf("sweep %s: %w", kind, err)
	}
	if info.Settle == placement.SettleOnPlace {
		return 0, fmt.Errorf("%w: sweep %s: the kind settles on placement, so send a request to each key of State.List", ErrInvalid, kind)
	}
	var listErr error
	keys := func(yield func(string) bool) {
		listErr = s.visitRows(ctx, kind, true, func(row *jobhook.Row[T]) bool {
			// A header that cannot be read may have jobs. The key's load will fail too, and so report the row.
			h, err := jobrow.ParseHeader(row.Header)
			hasNoWork := err == nil && !h.HasEntries()
			return hasNoWork || yield(row.Key)
		})
	}
	outcome := sweep.WakeRequested(ctx, keys, func(ctx context.Context, key string) error {
		id := placement.Identity{Kind: kind, Key: key}
		if _, _, err := client.Place(ctx, id); err != nil {
			return fmt.Errorf("sweep %v: %w", id, err)
		}
		return nil
	})
	return outcome.Woken, cmp.Or(listErr, outcome.Failure)
}

// visitRows calls visit for each row of a kind, until visit returns false. With needsHeader, it visits only
// the rows that have a header, and decodes no value.
func (s *State[T]) visitRows(ctx context.Context, kind string, needsHeader bool, visit func(*jobhook.Row[T]) bool) error {
	if err := placement.ValidateKind(kind); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if s.rows == nil {
		return fmt.Errorf("%w: only a State of package sqlstate can list its rows", ErrInvalid)
	}
	return s.rows(ctx, kind, needsHeader, visit)
}
