// Package sqlpool runs statements on an application's connection pool, of database/sql or of pgx. It
// imports no driver, and knows nothing of identities or tables.
//
// A driver alone does not give package sqlstate what it needs, so [Run] adds this:
//   - An error tells whether the statement may have had an effect (database.go).
//   - A statement is retried after a broken connection or a conflict (retry.go).
//   - The pool leaves a server that has died or become read-only (recovery.go).
//   - A backlog neither floods the server (pool.go) nor makes every statement late (congestion.go).
package sqlpool
