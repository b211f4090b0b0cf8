package sqlstate

import (
	"context"
	"reflect"
	"time"
)

// This file takes connections from a pgx pool. The package does not import pgx, so it uses
// reflection for the methods whose results have types of pgx.
//
// After a timeout, pgx waits 15s for the server to close the connection, which keeps its place in the
// pool meanwhile. After a silent failover, a few timeouts would therefore block the whole pool.

// The parts of pgx that OpenPgx uses.
type (
	commandTag            interface{ RowsAffected() int64 }
	row                   interface{ Scan(dest ...any) error }
	pgxPool[Tag, Row any] interface {
		Exec(ctx context.Context, sql string, args ...any) (Tag, error)
		QueryRow(ctx context.Context, sql string, args ...any) Row
	}
)

// pgxDatabase returns a database that takes its connections from source.
func pgxDatabase[Tag commandTag, Row row](source pgxPool[Tag, Row]) *database {
	db := &database{}
	if resetter, ok := source.(interface{ Reset() }); ok {
		db.closeIdle = resetter.Reset
	}
	if !pointsInto(source, "github.com/jackc/pgx/v5/pgxpool") || db.closeIdle == nil {
		// An application's wrapper must see each statement.
		db.connect = func(context.Context) (connection, error) { return pgxConnection(source), nil }
		return db
	}
	pool := reflect.ValueOf(source)
	acquiring := acquireLimitOf(pool)
	db.connect = func(ctx context.Context) (connection, error) {
		conn, err := db.acquirePgx(ctx, pool, acquiring)
		if err != nil {
			return connection{}, err
		}
		c := pgxConnection(conn.Interface().(pgxPool[Tag, Row]))
		c.release = func(bool) { releasePgx(ctx, conn) } // Reset also closes a connection that is in use
		return c, nil
	}
	return db
}

func pgxConnection[Tag commandTag, Row row](c pgxPool[Tag, Row]) connection {
	return connection{
		exec: func(ctx context.Context, query string, args ...any) (int64, error) {
			tag, err := c.Exec(ctx, query, args...)
			return tag.RowsAffected(), err
		},
		queryRow: func(ctx context.Context, query string, args ...any) row { return c.QueryRow(ctx, query, args...) },
		release:  func(bool) {},
	}
}

// acquireLimits has a semaphore for the address of each pgx pool.
var acquireLimits weakMap[byte, chan struct{}]

// acquireLimitOf returns the semaphore for calls of a pool's Acquire. Acquire pings a connection that
// was idle, and nothing can free the place of a ping that hangs. So half of the places are spared.
func acquireLimitOf(pool reflect.Value) chan struct{} {
	return acquireLimits.get((*byte)(pool.UnsafePointer()), func() chan struct{} {
		stat := result(pool.MethodByName("Stat"))
		places := result(stat.MethodByName("MaxConns")).Int()
		return make(chan struct{}, max(1, places/2))
	})
}

// acquirePgx returns a *pgxpool.Conn.
func (db *database) acquirePgx(ctx context.Context, pool reflect.Value, acquiring chan struct{}) (reflect.Value, error) {
	begin := time.Now()
	finish, err := awaitAcquireTurn(ctx, pool, acquiring)
	if err != nil {
		return reflect.Value{}, err
	}
	defer finish()
	results := pool.MethodByName("Acquire").Call([]reflect.Value{reflect.ValueOf(ctx)})
	err, _ = results[1].Interface().(error)
	if err != nil && hasStalled(ctx, begin) {
		db.discardIdle(begin) // before the next caller pings one of them
	}
	return results[0], err
}

// awaitAcquireTurn takes the semaphore if Acquire may ping an idle connection. Otherwise the statement
// must wait in the pool's own queue, or the application's queries would overtake it.
func awaitAcquireTurn(ctx context.Context, pool reflect.Value, acquiring chan struct{}) (finish func(), err error) {
	if !hasIdleConnection(pool) {
		return func() {}, nil
	}
	select {
	case acquiring <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if !hasIdleConnection(pool) { // the pool has filled during the wait
		<-acquiring
		return func() {}, nil
	}
	return func() { <-acquiring }, nil
}

func hasIdleConnection(pool reflect.Value) bool {
	stat := result(pool.MethodByName("Stat"))
	return result(stat.MethodByName("IdleConns")).Int() > 0
}

// releasePgx returns a *pgxpool.Conn to its pool. If pgx is closing the connection and the server does
// not respond, it removes the connection from the pool instead.
func releasePgx(ctx context.Context, pooled reflect.Value) {
	if ctx.Err() != nil && hangsInClose(pooled) {
		result(pooled.MethodByName("Hijack")) // pgx still finishes the close
		return
	}
	pooled.Interface().(interface{ Release() }).Release()
}

func hangsInClose(pooled reflect.Value) bool {
	conn := result(pooled.MethodByName("Conn"))
	pgConn := result(conn.MethodByName("PgConn")).Interface().(interface {
		IsClosed() bool
		CleanupDone() chan struct{}
	})
	if !pgConn.IsClosed() {
		return false
	}
	select {
	case <-pgConn.CleanupDone():
		return false
	case <-time.After(cancelGrace):
		return true
	}
}

// result calls a method without arguments, and returns its result.
func result(method reflect.Value) reflect.Value { return method.Call(nil)[0] }
