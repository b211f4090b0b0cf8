// Package watch serves the Watch RPC: a stream of the cluster's events in log order, from any
// server. docs/api.md#watching-events describes what a client sees.
//
// Each watcher reads the server's event ring at its own pace, on the goroutine of its call, so a
// slow client never delays the cluster. A mark tells the client the log index up to which it has
// all events. If the ring has overwritten events that a watcher still needs, the watcher is reset:
// it gets a snapshot of the matching records and continues after it. Sending it the difference
// between two views instead would keep views alive indefinitely.
//
// A commit wakes only the watchers that can want the types of its events. Each client with a cache
// has a watcher, and waking a thousand of those would cost as much as the commit. The other filters,
// such as the kind, apply after waking.
//
// The watchers of a [Service] share three caches, so that the cost of an event grows little with
// their number: recent events in wire format, the placements of recently ended members, and the
// views pinned for snapshots.
//
// A server sends up to 16 different snapshots at a time. A reader that pauses within one for a
// minute, or for a second if another needs its place, also gets BEHIND.
package watch
