// Package jobs decides when the durable jobs of a key run, and delivers the key's messages. Go services and
// the agent share it. Applications use it through lookupclient.State in Go, and through the library
// berth-state in Node.js and Python. docs/internals/jobs.md has the design.
//
// A key is an identity with a row in the application's database. That row is the only record of the key's
// jobs and messages: its [Header] lists them, and is committed together with the key's value. Only the key's
// State reads and writes the row, so this package does no I/O on a database:
//
//   - The State reports each load and write to the key's [Queue], which keeps a copy of the header's entries.
//   - When an entry is due, the [Runner] asks the State, through a [Key], to run the job or to amend the
//     entry.
//   - The [Post] carries messages over HTTP to the owner of their receiver.
//
// The copy in a Queue may be out of date, and a crash loses it. So an attempt of a job can be repeated. Its
// result still cannot be stored twice, because the write that commits a result also checks that the row has
// the job's token, and removes that token.
package jobs
