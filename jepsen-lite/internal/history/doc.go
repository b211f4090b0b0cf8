// Package history defines the record of a fault test: client operations and their results, the
// intervals in which members and lock holders considered themselves owners, writes to a fenced
// resource, replies on streams, server status reports, and the injected faults.
//
// # File format
//
// A history is UTF-8 JSON with one event per line. Each line has a timestamp in "at" and exactly
// one other field, whose name is the event type:
//
//	{"at":0,"run":{"format":1,"scenario":"partition","seed":42,…}}     the first line
//	{"at":51,"invoke":{"op":1,"client":"c1","f":"place","identity":"cart/1"}}
//	{"at":93,"ok":{"op":1,"phase":"settled","member":"m1","epoch":4096,"created":true}}
//	{"at":99,"hold":{"identity":"cart/1","member":"m1","epoch":4096,"from":88,"to":99}}
//
// An operation starts with an "invoke" event and ends with one of three results:
//   - "ok": the operation took effect, and the event holds the response.
//   - "fail": the operation definitely changed nothing.
//   - "unknown": the operation may have taken effect, or still may. An operation with no result
//     also counts as unknown.
//
// Timestamps are nanoseconds since the start of the run on the test machine's monotonic clock (see
// [Clock]), never on a skewed clock. An invocation is stamped before the request is sent and a
// result after the response is decoded, so a successful operation took effect between the two.
//
// # Writing and reading
//
// A [Recorder] only appends whole lines, so a history stays readable if its writer is killed: at
// most the last line is torn. [Recorder.Invoke] writes the invocation before the request is sent,
// so every request in the Raft log is also in the history. Other events from just before the kill
// may be missing. [Read] tolerates a torn last line and rejects any other defect with its line
// number. [Merge] combines the histories of several processes.
//
// The format only gains fields. Each addition gets a new version, and all older formats stay
// readable.
package history
