// Package fence checks fencing tokens at a resource, so that the resource rejects writes from a
// previous lock holder or owner.
//
// A lock alone does not protect a resource: its holder may be paused just before a write and resume
// after another process has acquired the lock. Each lock therefore has a token, and each activation
// an epoch, that is larger than all earlier ones. The resource stores the largest token it has seen
// and rejects smaller ones, atomically with the write. This stops a stale writer regardless of
// clocks, pauses and network delays. The holder of the largest token may write any number of times.
//
// # Claim and load
//
// Fencing only the writes is not enough for a holder that keeps state in memory. If it reads the
// state without recording its token, a late write of the previous holder still succeeds, and the
// new holder's first write overwrites it. A new holder must therefore claim the resource, that is
// record its token, in the same step as it reads:
//
//	resource    claim and load      write
//	in memory   Store.Claim         Store.Write
//	any in Go   read in Guard.Do    write in Guard.Do
//	SQL         ClaimSQL            WriteSQL
//	native pgx  ClaimPgx            WritePgx
//	Redis       ClaimRedis          WriteRedis
//
// For the state of identities, package sqlstate does all this for you. Otherwise, call them in the
// Claim and Write functions of a lookupclient.State. A claim is safe although the cluster has not
// confirmed the activation yet: every later owner has a larger epoch.
//
// # Retries
//
// A token does not order the writes of one holder. If a client repeats a write after a timeout, the
// first copy can arrive after the next write, and overwrite it. [Redis] and [WriteRedis] number
// their calls and reject such a copy. [WriteSQL] is safe because it is a transaction: an abandoned
// one never commits, and one whose commit is delayed holds a row lock for which the next write waits.
// For any other resource, store a version that grows with each write, and reject smaller versions.
//
// # SQL
//
// For a database that supports ON CONFLICT (PostgreSQL, SQLite), create the table with [TableSQL].
// Then call [ClaimSQL] and [WriteSQL], or [SQL] at the start of your own transaction:
//
//	err := fence.ClaimSQL(ctx, db, "report", lock.Token, func(tx *sql.Tx) error {
//		return tx.QueryRowContext(ctx, "SELECT body FROM report").Scan(&body)
//	})
//	…
//	err = fence.WriteSQL(ctx, db, "report", lock.Token, func(tx *sql.Tx) error {
//		_, err := tx.ExecContext(ctx, "UPDATE report SET body = $1", body)
//		return err
//	})
//
// These transactions hold a row lock. PostgreSQL aborts one if it is idle for as long as its context had
// left, or if its client accepts no data for that time or 10s, whichever is longer. Give the context a
// deadline, as a State does for a write, or a paused process keeps its lock. Timeouts and keepalives
// that are configured in the database take precedence.
//
// The token is stored under the name of the resource, so the data must have only one name: 42 and
// 042 are two resources, but one row of a table with a numeric key. If the data is one row, keep the
// token in that row instead, and pass the result of each write to [CheckUpdate]:
//
//	UPDATE t SET body = $3 WHERE id = $1 AND epoch = $2
//
// If such a write fails, a delayed copy may still commit. Write again only after a claim with a
// larger token, as a State does.
//
// # Redis
//
// [ClaimRedis] and [WriteRedis] read and write a string. [Redis] checks the token and then runs
// your script. If Redis evicts the token's key or loses it in a failover, it accepts any token
// until it has seen a new one.
//
// # Go
//
// [Store] holds fenced values in memory. [Guard] protects any one resource inside the process, and
// [Guards] protects many:
//
//	var g fence.Guard
//	err := g.Do(lock.Token, func() error { return file.Append(line) }) // *fence.StaleError if stale
//
// # Limits
//
// The package is for activations and exclusive locks, which have one holder at a time. It does not
// work for shared locks, whose concurrent holders have different tokens: all but the newest would
// be rejected. A resource for shared locks must know each writer's mode and store two tokens, the
// largest overall and the largest of an exclusive holder. It rejects exclusive holders below the
// first and shared holders below the second. A stale shared holder is thus rejected only after an
// exclusive holder has written. Semaphore tokens cannot identify a stale holder.
//
// The package imports no database driver. The SQL and Lua sources ([FenceSQL], [TableSQL],
// [FenceLua], [OrderLua]) can be used from any language.
package fence
