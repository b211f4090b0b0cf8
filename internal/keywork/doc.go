// Package keywork does the stored work of one member: the jobs, messages and deadlines in the rows of its keys. A Go
// service and the agent share all of it. docs/internals/jobs.md has the design.
//
// Each member owns one [Host]. The host knows no SQL, no link and no activation. It reaches those through the four
// interfaces in interfaces.go:
//
//	Member, Key  the member, and one of its activations
//	Table, Row   the rows of a kind, and the row of one activation
//
// Each concern of the host has a file, and the larger ones have a package below this one:
//
//	host.go                the configuration, and the member's labels
//	run.go                 starts the work in the background
//	tables.go, records.go  checks that a kind has its own table, and the table its own cluster
//	queue.go, runner       runs the jobs and delivers the messages of each activation, and drains them for a stop
//	messages.go, post.go   carries messages between members
//	sweeps.go, sweep       sets the alarms of a kind again
//	stamps.go              notices a restore of the database, where a quick sweep cannot
//	lostwrites.go          reports that the database has lost confirmed writes
//	calls.go, jobcalls     serves the command berth job
//	report.go, names.go    logs and counts attempts
//	jobrow                 the format of a row, which is all that a State needs besides the interfaces
//
// A host goes through these states:
//
//	State      Begins with                    The host
//	unchecked  NewHost                        has its labels; attempts and repairs wait
//	refused    a failure of Host.CheckTables  fails each attempt and repair; the member must leave
//	working    its success                    does all its work
//	draining   Host.Drain                     starts no job, but still delivers messages
//	drained    Host.EndDrain                  lets no stop of a key wait for jobs
//
// These invariants hold:
//
//   - No job runs, and no message leaves, before the member's tables have passed their check.
//   - The row is the only record of stored work. The host can lose all its memory, and the key's alarm recovers the work.
//   - The host keeps nothing for an activation whose row has had no entry.
//   - Each goroutine ends with the context of its call or with its activation, so a host needs no Close.
package keywork
