package main

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
	"gorm.io/gorm"
)

// shape is a way to talk to a database.
type shape struct {
	driver      string
	transaction bool   // around a load, and around a write
	afterUpdate string // a statement with the key as its parameter
	uuid        bool   // pgx sends such a key as 16 bytes, and the driver of MySQL escapes them
	orm         bool
	stateless   bool // each request claims and loads
	bigint      bool // pgx sends such a key as 8 bytes
	versioned   bool // a write also checks the previous items, so the activation continues after an error
	resends     bool // database/sql repeats a statement whose connection breaks
	hook        bool // a deactivation saves the copy
	prepared    bool // COMMIT is a prepared statement, as with JDBC
	cancels     bool // the end of the activation cancels its statements
}

var shapes = map[string]shape{
	"autocommit":   {driver: "postgres"},
	"transaction":  {driver: "postgres", transaction: true},
	"notification": {driver: "postgres", afterUpdate: "SELECT pg_notify('lists', ?)"},
	"audit":        {driver: "mysql", transaction: true, afterUpdate: "INSERT INTO audit (name) VALUES (?)"},
	"orm":          {driver: "pgx", orm: true},
	"uuid":         {driver: "pgx", uuid: true},
	"stateless":    {driver: "postgres", stateless: true},
	"version":      {driver: "postgres", versioned: true},
	"resend":       {driver: "postgres", versioned: true, resends: true},
	"hook":         {driver: "postgres", versioned: true, hook: true},
	"prepared":     {driver: "pgx", prepared: true},
	"escaped":      {driver: "mysql", uuid: true},
	"bigint":       {driver: "pgx", bigint: true},
	"context":      {driver: "pgx", cancels: true},
}

// row is a row of the table lists.
type row struct {
	ID    int64
	Name  string
	Epoch int64
	Items string

	version int64 // the writes since the load; an ORM ignores it
}

// guard has the conditions of an update.
type guard struct {
	fenced   bool    // the row has no larger epoch
	previous *string // the row has these items, unless it is nil
	version  *int64  // the row has this version, unless it is nil; the update then increments it
}

// session runs the statements of one load or write.
type session interface {
	// claim creates a key's row, or raises its epoch.
	claim(key string, epoch int64) error
	// find returns the zero value if a key has no row.
	find(key string) (row, error)
	// update stores the items and the epoch. It skips a row that the guard rejects.
	update(key string, next row, g guard) (changed bool, err error)
	commit() error
	close()
}

type store struct {
	shape
	db   *sql.DB
	gorm *gorm.DB
}

func openStore() (s *store, err error) {
	s = &store{shape: shapes[*shapeName]}
	if s.db, err = sql.Open(s.driver, *source); err != nil {
		return nil, err
	}
	keyType := "varchar(200)"
	switch {
	case s.uuid && s.driver == "mysql":
		keyType = "binary(16)"
	case s.uuid:
		keyType = "uuid"
	case s.bigint:
		keyType = "bigint"
	}
	for _, table := range []string{
		"lists (id serial PRIMARY KEY, name " + keyType + " UNIQUE, epoch bigint, items text, version bigint DEFAULT 0)",
		"audit (name text)",
		"jobs (due bigint)",
	} {
		if _, err := s.db.Exec("CREATE TABLE IF NOT EXISTS " + table); err != nil {
			return nil, err
		}
	}
	if s.orm {
		s.gorm, err = openGORM(s.db)
	}
	return s, err
}

func (s *store) open(ctx context.Context) (session, error) {
	if !s.cancels {
		ctx = context.Background()
	}
	if s.orm {
		return &ormSession{db: s.gorm}, nil
	}
	return s.openSQL(ctx)
}

// bind numbers the parameters of a query for PostgreSQL.
func (s *store) bind(query string) string {
	for n := 1; s.driver != "mysql" && strings.Contains(query, "?"); n++ {
		query = strings.Replace(query, "?", fmt.Sprint("$", n), 1)
	}
	return query
}

// startBackground sends what a health check, a job queue and a rare cleanup send. They share the
// connections of the requests, and ignore errors.
func (s *store) startBackground() {
	every := func(interval time.Duration, f func()) {
		go func() {
			for range time.Tick(interval) {
				f()
			}
		}()
	}
	every(700*time.Millisecond, func() { _ = s.db.Ping() })
	every(300*time.Millisecond, func() {
		if tx, err := s.begin(context.Background()); err == nil {
			_, _ = tx.exec("SELECT due FROM jobs WHERE due < ?", time.Now().UnixMilli())
			_ = tx.commit()
			tx.close()
		}
	})
	every(7*time.Second, func() { _, _ = s.db.Exec("DELETE FROM jobs WHERE due < 0") })
}
