// Package pastevents retains a server's past events of members, kinds and leaders, for ListEvents.
// The ring of package events cannot do that: a burst of placements overwrites it in seconds.
//
// The events are no replicated state. Each server derives them from the log entries that it applies,
// and so all servers have the same events for a log index. A server saves them before each snapshot,
// and a restart replays the rest. Whatever it has lost or never had, it reports as a gap, which a
// client can fill from another server.
//
// docs/internals/storage.md#the-events-file describes the file.
package pastevents
