package sqlstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync/atomic"

	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/outcome"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file decides whether a State without options may share statements. It may unless one of these could tell
// which rows have shared one:
//
//   - A wrapper of the pool or the driver, which sees the arguments of each statement.
//   - A hook or a tracer that reads a value from the context, such as a tenant. No driver lists its hooks, so the
//     context itself records that it was read.
//   - The table, for example through a trigger. See isPlainTable.
//
// Open checks all three. Each shared statement checks the last two again, because they can change.
// Options.GroupCommit skips all these checks, and changes nothing else.

// These are the reasons in the log.
const (
	reasonWrapper = "the pool or the driver is wrapped, or is neither pgx nor lib/pq"
	reasonHook    = "a hook or a tracer reads a value of the context"
	reasonTable   = "the table has a trigger, a further column or the like, the isolation level is not READ COMMITTED, " +
		"or the catalog is not readable"
)

// groupGuard ends the sharing of statements once it could be observed. It is safe for concurrent use.
type groupGuard struct {
	db        *sqlpool.DB
	table     *table
	isStopped atomic.Bool
}

// newGroupGuard returns nil if a shared statement could already be observed, and logs why.
func newGroupGuard(ctx context.Context, db *sqlpool.DB, table *table) (*groupGuard, error) {
	lifetime, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	var hasHook atomic.Bool
	watched := watchValues(lifetime, ctx, func(key any) any {
		if !isKeyOfDialer(key) {
			hasHook.Store(true)
		}
		return ctx.Value(key)
	})

	g := &groupGuard{db: db, table: table}
	obstacle, err := g.findObstacle(watched)
	switch {
	case mayConcernOneRow(err): // the role may not read the catalog, or the server only resembles PostgreSQL
		obstacle = reasonTable
	case err != nil:
		return nil, err
	case obstacle == "" && hasHook.Load():
		obstacle = reasonHook
	case obstacle == "":
		return g, nil
	}
	g.stop(ctx, obstacle)
	return nil, nil
}

// isKeyOfDialer reports whether a key belongs to package net, which reads the context of each new connection.
func isKeyOfDialer(key any) bool {
	return key != nil && reflect.TypeOf(key).PkgPath() == "internal/nettrace"
}

// findObstacle returns "" if statements go directly to the driver, and from there to a plain table. Otherwise it
// returns the reason for the log.
func (g *groupGuard) findObstacle(ctx context.Context) (string, error) {
	return sqlpool.Run(ctx, g.db, func(c sqlpool.Conn) (string, error) {
		if !c.IsPlain {
			return reasonWrapper, nil
		}
		var isPlain bool
		if err := c.QueryRow(ctx, g.table.rename(groupCheck)).Scan(&isPlain); err != nil || isPlain {
			return "", err
		}
		return reasonTable, nil
	})
}

// allows reports whether statements may be shared. A nil guard, as with [Options.GroupCommit], always allows that.
func (g *groupGuard) allows() bool { return g == nil || !g.isStopped.Load() }

// stop lasts until the process ends. Otherwise the database would have to reject a statement now and then.
func (g *groupGuard) stop(ctx context.Context, reason string) {
	if !g.isStopped.Swap(true) {
		const message = "identities share no statements, which lowers the rate of writes under load; " +
			"set Options.NoGroupCommit to accept that, or see Shared statements in berth's docs/database.md"
		ctxlog.From(ctx).Warn(message, "table", g.table.name, "reason", reason)
	}
}

// errObservable is the error of a shared statement that the guard has prevented or canceled.
var errObservable = errors.New("a shared statement could be observed")

// runShared runs a shared statement for the callers with the given contexts. ctx has none of their values. send
// and isConclusive are those of [hedge]. After any error, each row needs its own statement.
func runShared[T any](
	ctx context.Context, g *groupGuard, callers []context.Context,
	send func(context.Context) (T, error), isConclusive func(T) bool,
) (T, error) {
	if g == nil { // Options.GroupCommit
		return hedge(ctx, send, isConclusive)
	}
	var zero T
	if !g.allows() { // the rows have queued before the guard stopped
		return zero, errObservable
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var isObserved atomic.Bool
	watched := watchValues(ctx, callers[0], func(key any) any {
		for _, caller := range callers {
			// A hook may rely on getting a value. The cancellation keeps the driver from sending the statement.
			if value := caller.Value(key); value != nil {
				isObserved.Store(true)
				cancel()
				g.stop(caller, fmt.Sprintf("%s, for a key of type %T", reasonHook, key))
				return value
			}
		}
		return nil // as in the statement of each caller
	})

	result, err := hedge(watched, send, isConclusive)
	if isObserved.Load() {
		return zero, errObservable
	}
	if mayConcernOneRow(err) {
		// The cause is either one of the rows, or the statement's check of the table.
		obstacle, err := g.findObstacle(watched)
		if (err == nil && obstacle != "") || outcome.IsDenied(err) {
			g.stop(callers[0], cmp.Or(obstacle, reasonTable))
		}
	}
	return result, err
}

// watchValues returns a context that ends with lifetime, and gets its values from lookUp. It has the logger of
// caller, because package sqlpool is no hook.
func watchValues(lifetime, caller context.Context, lookUp func(key any) any) context.Context {
	return ctxlog.With(watchedContext{lifetime, lookUp}, func() *slog.Logger { return ctxlog.From(caller) })
}

type watchedContext struct {
	context.Context
	lookUp func(key any) any
}

func (c watchedContext) Value(key any) any {
	if value := c.Context.Value(key); value != nil { // package context finds the parent of a new context in this way
		return value
	}
	return c.lookUp(key)
}
