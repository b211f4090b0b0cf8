package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
)

var errStale = errors.New("the key has a newer owner")

type store struct {
	db     *sql.DB
	driver string
}

func openStore(source string) (s *store, err error) {
	s = &store{driver: "mysql"}
	if strings.HasPrefix(source, "postgres:") {
		s.driver = "postgres"
	}
	if s.db, err = sql.Open(s.driver, source); err != nil {
		return nil, err
	}
	s.db.SetMaxIdleConns(8)
	epochType := "bigint"
	if *bug == "small-epoch" {
		epochType = "integer"
	}
	_, err = s.db.Exec("CREATE TABLE IF NOT EXISTS notes (id serial PRIMARY KEY, name varchar(200) UNIQUE, epoch " + epochType + ", items text)")
	return s, err
}

// bind numbers the parameters of a query for PostgreSQL.
func (s *store) bind(query string) string {
	for n := 1; s.driver == "postgres" && strings.Contains(query, "?"); n++ {
		query = strings.Replace(query, "?", fmt.Sprint("$", n), 1)
	}
	return query
}

func (s *store) claim(ctx context.Context, key string, epoch int64) (notes string, err error) {
	if *bug == "load-before-claim" {
		if notes, err = s.load(ctx, key); err != nil {
			return "", err
		}
		return notes, s.raiseEpoch(ctx, key, epoch)
	}
	if err := s.raiseEpoch(ctx, key, epoch); err != nil {
		return "", err
	}
	return s.load(ctx, key)
}

func (s *store) raiseEpoch(ctx context.Context, key string, epoch int64) error {
	upsert := "ON DUPLICATE KEY UPDATE"
	if s.driver == "postgres" {
		upsert = "ON CONFLICT (name) DO UPDATE SET"
	}
	query := "INSERT INTO notes (name, epoch, items) VALUES (?, ?, '') " + upsert + " epoch = GREATEST(notes.epoch, ?)"
	_, err := s.db.ExecContext(ctx, s.bind(query), key, epoch, epoch)
	return err
}

func (s *store) load(ctx context.Context, key string) (notes string, err error) {
	err = s.db.QueryRowContext(ctx, s.bind("SELECT items FROM notes WHERE name = ?"), key).Scan(&notes)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return notes, err
}

func (s *store) write(key string, epoch int64, notes string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := s.db.Conn(ctx) // a *sql.DB may send a statement twice
	if err != nil {
		return err
	}
	defer conn.Close()
	switch *bug {
	case "check-then-write":
		var row int64
		err := conn.QueryRowContext(ctx, s.bind("SELECT id FROM notes WHERE name = ? AND epoch = ?"), key, epoch).Scan(&row)
		if err == nil {
			_, err = conn.ExecContext(ctx, s.bind("UPDATE notes SET items = ? WHERE id = ?"), notes, row)
		}
		return err
	case "no-fence":
		_, err := conn.ExecContext(ctx, s.bind("UPDATE notes SET items = ? WHERE name = ?"), notes, key)
		return err
	}
	result, err := conn.ExecContext(ctx, s.bind("UPDATE notes SET items = ? WHERE name = ? AND epoch = ?"), notes, key, epoch)
	if err != nil || *bug == "rows-ignored" {
		return err
	}
	if n, err := result.RowsAffected(); n != 1 {
		return errors.Join(errStale, err)
	}
	return nil
}
