package main

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5/pgtype"
)

// sqlSession uses one connection, because a *sql.DB may send a statement twice.
type sqlSession struct {
	*store
	conn *sql.Conn
	tx   *sql.Tx // nil without a transaction
	via  interface {
		ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
}

func (s *store) openSQL() (session, error) {
	conn, err := s.db.Conn(context.Background())
	if err != nil {
		return nil, err
	}
	if !s.transaction {
		return &sqlSession{store: s, conn: conn, via: conn}, nil
	}
	tx, err := conn.BeginTx(context.Background(), nil)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &sqlSession{store: s, conn: conn, tx: tx, via: tx}, nil
}

func (s *sqlSession) exec(query string, args ...any) (sql.Result, error) {
	return s.via.ExecContext(context.Background(), s.bind(query), args...)
}

// parameter returns a key as the driver gets it.
func (s *sqlSession) parameter(key string) any {
	var id pgtype.UUID
	if s.uuid && id.Scan(key) == nil {
		return id.Bytes
	}
	return key
}

func (s *sqlSession) claim(key string, epoch int64) error {
	upsert := "ON CONFLICT (name) DO UPDATE SET"
	if s.driver == "mysql" {
		upsert = "ON DUPLICATE KEY UPDATE"
	}
	query := "INSERT INTO lists (name, epoch, items) VALUES (?, ?, '') " + upsert + " epoch = GREATEST(lists.epoch, ?)"
	_, err := s.exec(query, s.parameter(key), epoch, epoch)
	return err
}

func (s *sqlSession) find(key string) (r row, err error) {
	query := s.bind("SELECT epoch, items FROM lists WHERE name = ?")
	err = s.via.QueryRowContext(context.Background(), query, s.parameter(key)).Scan(&r.Epoch, &r.Items)
	if errors.Is(err, sql.ErrNoRows) {
		return row{}, nil
	}
	return r, err
}

func (s *sqlSession) update(key string, next row, fenced bool) (changed bool, err error) {
	query := "UPDATE lists SET items = ?, epoch = ? WHERE name = ?"
	args := []any{next.Items, next.Epoch, s.parameter(key)}
	if fenced {
		query += " AND epoch <= ?"
		args = append(args, next.Epoch)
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
	if s.tx == nil {
		return nil
	}
	return s.tx.Commit()
}

func (s *sqlSession) close() {
	if s.tx != nil {
		_ = s.tx.Rollback() // it may have been committed
	}
	_ = s.conn.Close()
}
