package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"time"

	_ "github.com/lib/pq"
	_ "modernc.org/sqlite"

	"github.com/berth/berth/lookupclient/fence"
)

// openSQLite opens a database file that several processes on one machine can share.
func openSQLite(path string) (*sql.DB, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", "file:"+url.PathEscape(path)+"?_pragma=busy_timeout(10000)&_txlock=immediate")
	if err == nil {
		db.SetMaxOpenConns(1) // SQLite has one writer at a time
	}
	return db, err
}

// openPostgres connects to PostgreSQL.
func openPostgres(source string) (*sql.DB, error) {
	db, err := sql.Open("postgres", source)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(16)
	db.SetMaxIdleConns(16)
	return db, nil
}

// createTables creates the tables unless they exist. Several processes may call it concurrently.
func createTables(ctx context.Context, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, fence.TableSQL); err != nil {
		return err
	}
	const create = `CREATE TABLE IF NOT EXISTS carts (name TEXT PRIMARY KEY, items TEXT NOT NULL);
		CREATE TABLE IF NOT EXISTS expiries (name TEXT PRIMARY KEY, unix_ms BIGINT NOT NULL)`
	_, err := db.ExecContext(ctx, create)
	for tries := 1; err != nil && tries < 20; tries++ { // PostgreSQL fails if another session has just created the tables
		time.Sleep(50 * time.Millisecond)
		_, err = db.ExecContext(ctx, create)
	}
	return err
}

// selectCart returns the stored cart, or an empty one.
func selectCart(ctx context.Context, tx *sql.Tx, key string) (cart, error) {
	c := cart{items: []string{}}
	var text []byte
	var expires sql.NullInt64
	err := tx.QueryRowContext(ctx,
		"SELECT items, unix_ms FROM carts LEFT JOIN expiries USING (name) WHERE name = $1",
		key).Scan(&text, &expires)
	if errors.Is(err, sql.ErrNoRows) {
		return c, nil
	}
	if err != nil {
		return c, err
	}
	if expires.Valid {
		c.expires = time.UnixMilli(expires.Int64)
	}
	err = json.Unmarshal(text, &c.items)
	return c, err
}

// updateCart replaces the stored cart.
func updateCart(ctx context.Context, tx *sql.Tx, key string, c cart) error {
	text, err := json.Marshal(c.items)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx,
		"INSERT INTO carts (name, items) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET items = excluded.items",
		key, string(text))
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "DELETE FROM expiries WHERE name = $1", key)
	if err != nil || c.expires.IsZero() {
		return err
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO expiries (name, unix_ms) VALUES ($1, $2)", key, c.expires.UnixMilli())
	return err
}
