package main

import (
	"context"
	"database/sql"
	"errors"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/jackc/pgx/v5/stdlib"
)

// sqlSession uses one connection unless its shape resends, because a *sql.DB may send a statement twice.
type sqlSession struct {
	*store
	ctx  context.Context
	conn *sql.Conn // nil if it resends
	tx   *sql.Tx   // nil without a transaction
	via  interface {
		ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
	// uncommitted indicates an open transaction that database/sql does not know.
	uncommitted bool
}

func (s *store) openSQL(ctx context.Context) (*sqlSession, error) {
	switch {
	case s.resends:
		return &sqlSession{store: s, ctx: ctx, via: s.db}, nil
	case s.transaction || s.prepared:
		return s.begin(ctx)
	}
	conn, err := s.db.Conn(ctx)
	return &sqlSession{store: s, ctx: ctx, conn: conn, via: conn}, err
}

func (s *store) begin(ctx context.Context) (*sqlSession, error) {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	session := &sqlSession{store: s, ctx: ctx, conn: conn, via: conn, uncommitted: s.prepared}
	if s.prepared {
		_, err = session.exec("BEGIN")
	} else {
		session.tx, err = conn.BeginTx(ctx, nil)
		session.via = session.tx
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return session, nil
}

func (s *sqlSession) exec(query string, args ...any) (sql.Result, error) {
	return s.via.ExecContext(s.ctx, s.bind(query), args...)
}

// parameter returns a key as the driver gets it.
func (s *sqlSession) parameter(key string) any {
	var id pgtype.UUID
	if s.uuid && id.Scan(key) == nil {
		if s.driver == "mysql" {
			return id.Bytes[:]
		}
		return id.Bytes
	}
	if n, err := strconv.ParseInt(key, 10, 64); s.bigint && err == nil {
		return n
	}
	return key
}

func (s *sqlSession) claim(key string, epoch int64) error {
	upsert := "ON CONFLICT (name) DO UPDATE SET"
	if s.driver == "mysql" {
		upsert = "ON DUPLICATE KEY UPDATE"
	}
	query := "INSERT INTO lists (name, epoch, items) VALUES (?, ?, '') " + upsert + " epoch = GREATEST(lists.epoch, ?)"
	if *bug == "claim-resets-version" {
		query += ", version = 0"
	}
	_, err := s.exec(query, s.parameter(key), epoch, epoch)
	return err
}

func (s *sqlSession) find(key string) (row, error) {
	return s.queryRow("SELECT epoch, items FROM lists WHERE name = ?", s.parameter(key))
}

func (s *sqlSession) queryRow(query string, args ...any) (r row, err error) {
	err = s.via.QueryRowContext(s.ctx, s.bind(query), args...).Scan(&r.Epoch, &r.Items)
	if errors.Is(err, sql.ErrNoRows) {
		return row{}, nil
	}
	return r, err
}

// upsert is like update, but creates a missing row. It needs PostgreSQL.
func (s *sqlSession) upsert(key string, next row, g guard) (changed bool, err error) {
	query := "INSERT INTO lists (name, epoch, items) VALUES (?, ?, ?) ON CONFLICT (name) DO UPDATE SET epoch = excluded.epoch, items = excluded.items"
	if g.fenced {
		query += " WHERE lists.epoch <= excluded.epoch"
	}
	stored, err := s.queryRow(query+" RETURNING epoch, items", key, next.Epoch, next.Items)
	return stored.Epoch != 0, err
}

func (s *sqlSession) update(key string, next row, g guard) (changed bool, err error) {
	query := "UPDATE lists SET items = ?, epoch = ? WHERE name = ?"
	args := []any{next.Items, next.Epoch, s.parameter(key)}
	if g.version != nil {
		query = "UPDATE lists SET items = ?, epoch = ?, version = version + 1 WHERE name = ? AND version = ?"
		args = append(args, *g.version)
	}
	if g.fenced {
		query += " AND epoch <= ?"
		args = append(args, next.Epoch)
	}
	if g.previous != nil {
		query += " AND items = ?"
		args = append(args, *g.previous)
	}
	result, err := s.exec(query, args...)
	if err != nil {
		return false, err
	}
	rows, err := result.RowsAffected()
	if err == nil && s.afterUpdate != "" {
		_, err = s.exec(s.afterUpdate, key)
	}
	return rows == 1, err
}

func (s *sqlSession) commit() error {
	if s.uncommitted {
		return s.conn.Raw(s.commitByName)
	}
	if s.tx == nil {
		return nil
	}
	return s.tx.Commit()
}

// commitByName prepares COMMIT once on each connection, so that the database never sees its text again.
func (s *sqlSession) commitByName(driverConn any) error {
	conn := driverConn.(*stdlib.Conn).Conn()
	if _, err := conn.Prepare(s.ctx, "s1", "COMMIT"); err != nil {
		return err
	}
	_, err := conn.PgConn().ExecPrepared(s.ctx, "s1", nil, nil, nil).Close()
	s.uncommitted = err != nil
	return err
}

func (s *sqlSession) close() {
	if s.uncommitted {
		_, _ = s.exec("ROLLBACK") // the connection may be broken
	}
	if s.tx != nil {
		_ = s.tx.Rollback() // it may have been committed
	}
	if s.conn != nil {
		_ = s.conn.Close()
	}
}
