// Package runner decides when the jobs of a key run, and when its messages are delivered. Only package keywork and
// the packages below it use the runner. docs/internals/jobs.md has the design.
//
// A key's row is the only record of its jobs and messages. Only the key's State reads and writes that row, so the
// runner does no I/O on a database:
//
//   - The State reports each load and write to the key's [Queue], which keeps a copy of the header's entries.
//   - The queue sorts the entries into sequences: one for each job, and one for the messages to each receiver.
//   - When a sequence is due, the [Runner] asks the State, through a [Key], to run the job or to amend the entry. It
//     passes messages to [Config.Deliver].
//
// A sequence is in one of these states:
//
//	waiting  its timer is set for the time of its first entry
//	running  an attempt has a goroutine, which may still wait for a slot
//	paused   an attempt has failed, and the next must not follow at once
//	held     an operator's repair keeps it from starting
//
// These invariants hold:
//
//   - A sequence has at most one attempt at a time, so the messages to one receiver arrive in order.
//   - A queue makes one write at a time, so a request waits for at most one write of the runner.
//   - No job starts once a drain has begun, because the stop could abort the job after its side effect.
//
// The copy in a Queue may be out of date, and a crash loses it. So an attempt of a job can be repeated. Its
// result still cannot be stored twice, because the write that commits a result also checks that the row has
// the job's token, and removes that token.
package runner
