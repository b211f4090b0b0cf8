//go:build linux

package database

import (
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

type state = lookupclient.State[[]string]

// direct returns a State whose Claim and Write call the storage of s, even if that is a Store.
func direct[T any](s *lookupclient.State[T]) *lookupclient.State[T] {
	if s.Store == nil {
		return s
	}
	return &lookupclient.State[T]{
		Claim: s.Store.Claim,
		Write: func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) error {
			_, err := s.Store.Write(ctx, id, epoch, v)
			return err
		},
	}
}

// wrappedStore passes each write to around, which may call it.
type wrappedStore[T any] struct {
	lookupclient.Store[T]
	around func(write func() error) error
}

func (s wrappedStore[T]) Write(ctx context.Context, id placement.Identity, epoch placement.Epoch, v T) (stored T, err error) {
	err = s.around(func() (err error) {
		stored, err = s.Store.Write(ctx, id, epoch, v)
		return err
	})
	return stored, err
}

// subject is a way to store state that the manual teaches.
type subject struct {
	name, driver string
	// open does what a process does when it starts.
	open func(t *testing.T, m *machine) *state
	// table and column hold the data. schema creates them, unless open does.
	table, column, schema string
	// noticesDeletion indicates that the epoch is in the data's row.
	noticesDeletion bool
}

// The key of these tables has several spellings.
const (
	cartsSchema  = "CREATE TABLE carts (name bigint PRIMARY KEY, items text[], epoch bigint NOT NULL DEFAULT 0); INSERT INTO carts SELECT generate_series(1, 99)"
	reportSchema = "CREATE TABLE report (id bigint PRIMARY KEY, body text DEFAULT '', token bigint DEFAULT 0); INSERT INTO report SELECT generate_series(1, 99)"
)

const (
	documentsSchema = "CREATE TABLE documents (name TEXT PRIMARY KEY, body TEXT)"
	selectDocument  = "SELECT coalesce(max(body), '') FROM documents WHERE name = $1"
	upsertDocument  = "INSERT INTO documents VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET body = excluded.body"
)

var stores = []subject{
	{"OpenPgx", "pgx", openPgxStore, "berth_state", "value", "", true},
	{"Open", "pgx", openStore, "berth_state", "value", "", true},
	{"Open", "postgres", openStore, "berth_state", "value", "", true},
	{"Open", "mysql", openStore, "berth_state", "value", "", true},
	{"Open", "sqlite", openStore, "berth_state", "value", "", true},
}

var recipes = []subject{
	{"own-tables", "pgx", func(t *testing.T, m *machine) *state { return recipeState(m.pool(t)) }, "carts", "items", cartsSchema, true},
	{"transaction", "postgres", openLocksRecipe, "report", "body", reportSchema, true},
	{"WritePgx", "pgx", openPgxHelpers, "documents", "body", documentsSchema, false},
	{"WriteSQL", "postgres", openSQLHelpers, "documents", "body", documentsSchema, false},
	{"WriteSQL", "sqlite", openSQLHelpers, "documents", "body", documentsSchema, false},
	{"WriteRedis", "redis", openRedisHelpers, "", "", "", false},
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is an empty database for one test of a subject.
type site struct {
	subject
	namespace string  // a schema, database, file or prefix of keys
	admin     *sql.DB // nil for Redis
}

var sites atomic.Int64

func newSite(t testing.TB, sub subject) *site {
	s := &site{subject: sub}
	namespace := fmt.Sprint("site", sites.Add(1))
	switch s.driver {
	case "sqlite":
		namespace = filepath.Join(t.TempDir(), namespace)
	case "redis":
		s.namespace = namespace
		return s
	default:
		s.admin = s.machine(t).db(t)
		s.exec(t, "CREATE SCHEMA "+namespace)
	}
	s.namespace = namespace
	s.admin = s.machine(t).db(t)
	if s.schema != "" {
		s.exec(t, s.schema)
	}
	return s
}

func (s *site) exec(t testing.TB, statement string) {
	t.Helper()
	_, err := s.admin.Exec(statement)
	check(t, err)
}

// start returns the state of a new process.
func (s *site) start(t *testing.T) *state { return s.open(t, s.machine(t)) }

// machine is a client of a site.
type machine struct {
	*proxy         // nil for SQLite
	driver, source string
}

func (s *site) machine(t testing.TB) *machine {
	m := &machine{driver: s.driver, source: s.namespace}
	switch s.driver {
	case "pgx", "postgres":
		m.proxy = newProxy(t, filepath.Join(databasePaths["postgres"], ".s.PGSQL.5432"))
		m.source = "postgres://fence@" + m.address + "/postgres?sslmode=disable&search_path=" + s.namespace
	case "mysql":
		m.proxy = newProxy(t, databasePaths["mysql"])
		m.source = "root@tcp(" + m.address + ")/" + s.namespace
	case "redis":
		m.proxy = newProxy(t, databasePaths["redis"])
	}
	return m
}

func (m *machine) db(t testing.TB) *sql.DB {
	db, err := sql.Open(m.driver, m.source)
	check(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func (m *machine) pool(t *testing.T) *pgxpool.Pool {
	p, err := pgxpool.New(t.Context(), m.source)
	check(t, err)
	t.Cleanup(p.Close)
	return p
}

func openStore(t *testing.T, m *machine) *state {
	s, err := sqlstate.Open[[]string](t.Context(), m.db(t))
	check(t, err)
	return s
}

func openPgxStore(t *testing.T, m *machine) *state {
	s, err := sqlstate.OpenPgx[[]string](t.Context(), m.pool(t))
	check(t, err)
	return s
}

// openAs opens the store of a site for any type.
func openAs[T any](t *testing.T, site *site) (*lookupclient.State[T], error) {
	if site.name == "OpenPgx" {
		return sqlstate.OpenPgx[T](t.Context(), site.machine(t).pool(t))
	}
	return sqlstate.Open[T](t.Context(), site.admin)
}

// textState stores the items as one string.
func textState(
	claim func(ctx context.Context, key string, epoch placement.Epoch, body *string) error,
	write func(ctx context.Context, key string, epoch placement.Epoch, body string) error,
) *state {
	return &state{
		Claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) ([]string, error) {
			var body string
			err := claim(ctx, id.Key, epoch, &body)
			return strings.Fields(body), err
		},
		Write: func(ctx context.Context, id placement.Identity, epoch placement.Epoch, items []string) error {
			return write(ctx, id.Key, epoch, strings.Join(items, " "))
		},
	}
}

func openSQLHelpers(t *testing.T, m *machine) *state {
	if m.driver == "sqlite" {
		m.source += "?_pragma=busy_timeout(10000)"
	}
	db := m.db(t)
	_, err := db.Exec(fence.TableSQL)
	check(t, err)
	return textState(func(ctx context.Context, key string, epoch placement.Epoch, body *string) error {
		return fence.ClaimSQL(ctx, db, key, epoch, func(tx *sql.Tx) error { return tx.QueryRowContext(ctx, selectDocument, key).Scan(body) })
	}, func(ctx context.Context, key string, epoch placement.Epoch, body string) error {
		return fence.WriteSQL(ctx, db, key, epoch, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, upsertDocument, key, body)
			return err
		})
	})
}

func openPgxHelpers(t *testing.T, m *machine) *state {
	p := m.pool(t)
	_, err := p.Exec(t.Context(), fence.TableSQL)
	check(t, err)
	return textState(func(ctx context.Context, key string, epoch placement.Epoch, body *string) error {
		return fence.ClaimPgx(ctx, p, key, epoch, func(tx pgx.Tx) error { return tx.QueryRow(ctx, selectDocument, key).Scan(body) })
	}, func(ctx context.Context, key string, epoch placement.Epoch, body string) error {
		return fence.WritePgx(ctx, p, key, epoch, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, upsertDocument, key, body)
			return err
		})
	})
}

func openRedisHelpers(t *testing.T, m *machine) *state {
	client := redis.NewClient(&redis.Options{Addr: m.address})
	t.Cleanup(func() { _ = client.Close() })
	return textState(func(ctx context.Context, key string, epoch placement.Epoch, body *string) (err error) {
		*body, _, err = fence.ClaimRedis(ctx, evalOf(client), m.source+":fence:"+key, epoch, m.source+":body:"+key)
		return err
	}, func(ctx context.Context, key string, epoch placement.Epoch, body string) error {
		return fence.WriteRedis(ctx, evalOf(client), m.source+":fence:"+key, epoch, m.source+":body:"+key, body)
	})
}

// openLocksRecipe runs the transaction of docs/fencing.md.
func openLocksRecipe(t *testing.T, m *machine) *state {
	_, block, _ := strings.Cut(text("../../docs/fencing.md"), "```sql\nBEGIN;\n")
	lines, db := strings.Split(block, "\n"), m.db(t)
	return textState(func(ctx context.Context, key string, epoch placement.Epoch, body *string) error {
		err := db.QueryRowContext(ctx, "UPDATE report SET token = $1 WHERE id = $2 AND token <= $1 RETURNING body", epoch, key).Scan(body)
		if err == sql.ErrNoRows {
			return &fence.StaleError{Token: epoch}
		}
		return err
	}, func(ctx context.Context, key string, epoch placement.Epoch, body string) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if _, err := tx.ExecContext(ctx, lines[0]); err != nil {
			return err
		}
		var rows int64
		result, err := tx.ExecContext(ctx, lines[1], body, epoch, key)
		if err == nil {
			rows, err = result.RowsAffected()
		}
		if err := fence.CheckUpdate(key, epoch, rows, err); err != nil {
			return err
		}
		return tx.Commit()
	})
}
