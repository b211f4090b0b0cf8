// Package events keeps a server's recent events in memory, in log order: changes to placements,
// members, locks, kinds and the block list. Each server derives them from the log entries that it
// applies. After a restart it has only the events of the entries that it replays after its
// snapshot.
//
// The goroutine that applies entries adds events to a [Ring], and any goroutine may read them.
// Adding takes constant time. Memory is bounded by evicting the oldest events. A sequential reader
// holds a cursor ([Reading]), which does not prevent eviction; [Ring.Read] reports if the events at
// the cursor were evicted. A reader that wants only some [Types] sleeps through the others
// ([Ring.Subscribe]) and skips them ([Ring.Seek]).
package events
