// Package replay runs a committed log through the state machine and a small independent model. The
// result is the state of every identity, lock and request at every log index.
//
// The checkers use it as the reference: a server's response at index i must match the log at index
// i. A bug in the state machine (package fsm) would repeat in the replay. So the model tracks each
// placement separately, from the changes that the state machine reports, and [Replay] fails if the
// two differ.
//
// A log is copied from the data directory of a stopped server (see [FromDataDir]) into a file with
// one line per entry:
//
//	{"index":7,"term":2,"command":"CAEQBw=="}
//
// Raft's internal entries have no command. A log may end with uncommitted entries, so the caller
// must supply the commit index. Up to that index, the logs of all servers must be equal (see
// [Agree]).
package replay
