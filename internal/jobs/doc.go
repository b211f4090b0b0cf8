// Package jobs decides when the durable jobs of a key run, and delivers its messages. Go services and the
// agent share it. Applications reach it through package sqlstate in Go, and through berth-state in Node.js and Python.
// docs/internals/jobs.md has the design.
//
// The key's row is the only record of its jobs. Its [Header] lists them, and commits with the value.
// The package does no I/O on that row:
//
//   - The store reports each write to a [Queue], which mirrors the header.
//   - The [Runner] asks the store, through a [Key], to run a job or to amend an entry.
//   - The [Post] carries messages to the owner of their receiver.
//
// Whatever the runner has in memory may be stale or lost. That can repeat an attempt, but never a result:
// the store looks for the entry's token inside the write that commits it.
package jobs
