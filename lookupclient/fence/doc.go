// Package fence checks fencing tokens at a resource, so that the resource rejects writes from a
// previous lock holder or owner.
//
// A lock alone does not protect a resource: its holder may be paused just before a write and resume
// after another process has acquired the lock. Each lock therefore has a token, and each activation
// an epoch, that is larger than all earlier ones. The resource stores the largest token it has seen
// and rejects smaller ones, atomically with the write. This stops a stale writer regardless of
// clocks, pauses and network delays. The holder of the largest token may write any number of times.
//
// The package is for activations and exclusive locks, which have one holder at a time. It does not
// work for shared locks, whose concurrent holders have different tokens: all but the newest would
// be rejected. A resource for shared locks must know each writer's mode and store two tokens, the
// largest overall and the largest of an exclusive holder. It rejects exclusive holders below the
// first and shared holders below the second. A stale shared holder is thus rejected only after an
// exclusive holder has written. Semaphore tokens cannot identify a stale holder.
//
// [Guard] protects one resource inside the process, and [Guards] protects many:
//
//	var g fence.Guard
//	err := g.Do(lock.Token, func() error { return file.Append(line) }) // *fence.StaleError if stale
//
// For an SQL database that supports ON CONFLICT (PostgreSQL, SQLite), create the table with
// [TableSQL] and call [SQL] inside the transaction:
//
//	tx, err := db.BeginTx(ctx, nil)
//	if err := fence.SQL(ctx, tx, "report", lock.Token); err != nil {
//		return errors.Join(err, tx.Rollback())
//	}
//	_, err = tx.ExecContext(ctx, "UPDATE report SET body = $1", body)
//	err = tx.Commit()
//
// A table with its own token column needs no second table. Check that this statement changes a row:
//
//	UPDATE t SET body = $1, epoch = $2 WHERE id = $3 AND epoch <= $2
//
// [Redis] checks the token and then runs your script. If Redis evicts the token's key or loses it
// in a failover, it accepts any token until it has seen a new one.
//
// The package imports no database driver. The SQL and Lua sources ([FenceSQL], [TableSQL],
// [FenceLua]) can be used from any language.
package fence
