// Package jobrow is the format of a key's jobs and messages, and of all that a State exchanges about them. It is the
// only part of stored work that the libraries for Node.js and Python mirror. docs/internals/jobs.md has the design.
//
// A key is an identity with a row in the application's database. The row's first line is its [Header], which lists an
// [Entry] for each job and each pending message. The header is committed together with the key's value.
//
// An entry goes through these states:
//
//	a job      scheduled -> failed (any number of times) -> removed by its result or by a cancellation
//	a message  pending -> sent, once its receiver has applied it -> removed, once its receiver has forgotten it
//
// These invariants hold:
//
//   - A token is never reused, so a write can check that an entry is still the same.
//   - A Header never changes. A method that edits a header returns another.
//   - The JSON of these types is stored, and processes of different releases exchange it. So no name in it may change.
//
// The package does no I/O, and starts no goroutine.
package jobrow
