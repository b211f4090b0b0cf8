package sqlstate

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"reflect"
	"time"
)

var standardRecoveries weakMap[sql.DB, *recovery]

// standardDatabase returns a database that takes its connections from std.
func standardDatabase(std *sql.DB) *database {
	db := &database{std: std, recovery: standardRecoveries.get(std, func() *recovery { return &recovery{} })}
	db.connect = func(ctx context.Context) (connection, error) {
		conn, err := std.Conn(ctx) // the methods of std would resend after a broken connection
		if err != nil {
			return connection{}, err
		}
		return db.standardConnection(ctx, conn), nil
	}
	return db
}

func (db *database) standardConnection(ctx context.Context, conn *sql.Conn) connection {
	stopWatch := db.interruptLibPQ(ctx, conn)
	return connection{
		exec: func(ctx context.Context, query string, args ...any) (int64, error) {
			result, err := conn.ExecContext(ctx, query, args...)
			if err != nil {
				return 0, err
			}
			return result.RowsAffected()
		},
		queryRow: func(ctx context.Context, query string, args ...any) row {
			return conn.QueryRowContext(ctx, query, args...)
		},
		release: func(reusable bool) {
			if isIntact := stopWatch(); isIntact && reusable {
				_ = conn.Close()
				return
			}
			_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // which closes it
		},
	}
}

// interruptLibPQ closes a connection of lib/pq if the recovery gives it up. That driver only asks the server
// to cancel. If the server is unresponsive, the connection keeps its place in the pool for minutes.
// Unlike other drivers, lib/pq allows Close during a statement: its own listener relies on that.
//
// stop ends the watch, and reports whether the connection stays open.
func (db *database) interruptLibPQ(ctx context.Context, conn *sql.Conn) (stop func() bool) {
	var raw driver.Conn
	_ = conn.Raw(func(c any) error {
		raw, _ = c.(driver.Conn)
		return nil
	})
	if !pointsInto(raw, "github.com/lib/pq") {
		return func() bool { return true }
	}
	connectedAt, ended := time.Now(), make(chan struct{})
	stopWatch := context.AfterFunc(ctx, func() {
		isLimited := db.std.Stats().MaxOpenConnections > 0
		if db.recovery.awaitGiveUp(connectedAt, isLimited, ended) {
			_ = raw.Close()
		}
	})
	return func() bool {
		close(ended)
		return stopWatch()
	}
}

// pointsInto reports whether v points to a type of the package with the given path.
func pointsInto(v any, path string) bool {
	t := reflect.TypeOf(v)
	return t != nil && t.Kind() == reflect.Pointer && t.Elem().PkgPath() == path
}
