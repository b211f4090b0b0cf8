// Package sqlstate keeps a [lookupclient.State] in your PostgreSQL, MySQL, MariaDB or SQLite database.
// It imports no driver.
//
//	carts, err := sqlstate.Open[[]string](ctx, db)
//
// All kinds share the table berth_state, with one row for each identity:
//
//	identity  kind/key, compared as bytes
//	epoch     of the last owner; no earlier owner can write
//	version   grows with each write, so that a delayed copy of a write has no effect
//	value     as encoding/json encodes it, or NULL for the zero value
//
// A write is one statement, so a process that vanishes leaves no lock behind. To delete a value, call
// [lookupclient.State.Delete]. That keeps the row, without which an earlier owner could claim again.
package sqlstate

import (
	"context"
	"database/sql"
	"fmt"
	"sync"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// Open returns a State in db, and creates the table unless it exists. Any number of processes may
// call it concurrently. An identity without a stored value has the zero value. Open returns [ErrValue]
// if T is a struct of which JSON would store no field, or only an embedded one.
func Open[T any](ctx context.Context, db *sql.DB) (*lookupclient.State[T], error) {
	return open[T](ctx, standardDatabase(db))
}

// OpenPgx is [Open] for a *pgxpool.Pool of github.com/jackc/pgx. Name only T: the compiler infers the
// other types.
func OpenPgx[T any, Tag commandTag, Row row](ctx context.Context, pool pgxPool[Tag, Row]) (*lookupclient.State[T], error) {
	return open[T](ctx, pgxDatabase(pool))
}

func open[T any](ctx context.Context, db *database) (*lookupclient.State[T], error) {
	if err := checkType[T](); err != nil {
		return nil, err
	}
	d, err := detect(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("open the state's database: %w", err)
	}
	if db.unlimited {
		db.slots = make(chan struct{}, d.concurrency)
	}
	if err := d.ensureTable(ctx, db); err != nil {
		return nil, fmt.Errorf("create the table berth_state: %w", err)
	}
	s := &store[T]{db: db, sql: d}
	return &lookupclient.State[T]{Claim: s.claim, Write: s.write}, nil
}

type store[T any] struct {
	db  *database
	sql *dialect

	mu sync.Mutex
	// version is the largest that the store has read or used. One counter for all rows needs no
	// record for each activation.
	version int64
}

// nextVersion returns a version above floor and all earlier results.
func (s *store[T]) nextVersion(floor int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version = max(s.version, floor) + 1
	return s.version
}

// claim raises the row's epoch, after which no earlier owner can change the value, and then reads it.
// With RETURNING, the row would stay locked while a large value is sent.
func (s *store[T]) claim(ctx context.Context, id placement.Identity, epoch placement.Epoch) (v T, err error) {
	if err := checkOwner(id, epoch); err != nil {
		return v, err
	}
	if _, err := s.db.exec(ctx, s.sql.claim, id.String(), int64(epoch)); err != nil {
		return v, fmt.Errorf("claim %v: %w", id, err)
	}
	var newest, version int64
	var text sql.NullString
	if err := s.db.query(ctx, s.sql.load, []any{id.String()}, &newest, &version, &text); err != nil {
		return v, fmt.Errorf("load %v: %w", id, err)
	}
	if newest != int64(epoch) {
		return v, &fence.StaleError{Resource: id.String(), Token: epoch, Newest: placement.Epoch(newest)}
	}
	s.nextVersion(version)
	if v, err = decode[T](text); err != nil {
		return v, fmt.Errorf("load %v from berth_state: %w", id, err)
	}
	return v, nil
}

func (s *store[T]) write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) error {
	text, err := encode(v)
	if err != nil {
		return notWritten(err)
	}
	version := s.nextVersion(0)
	rows, err := s.db.exec(ctx, s.sql.write, text, version, id.String(), int64(epoch), version)
	return fence.CheckUpdate(id.String(), epoch, rows, err)
}

// checkOwner returns an error unless id and epoch fit their columns.
func checkOwner(id placement.Identity, epoch placement.Epoch) error {
	if err := id.Validate(); err != nil {
		return fmt.Errorf("%w: %w", lookupclient.ErrInvalid, err)
	}
	if epoch == 0 || epoch > fence.TokenMaxSQL {
		return fmt.Errorf("%w: claim %v: epoch %d: must be a positive BIGINT", lookupclient.ErrInvalid, id, epoch)
	}
	return nil
}

func notWritten(err error) error { return fmt.Errorf("%w: %w", lookupclient.ErrNotWritten, err) }
