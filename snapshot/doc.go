// Package snapshot holds the cluster's state in memory and on disk. A [View] is an immutable copy
// of every placement, member and lock as of one log index. An [Editor] produces successive views.
// [View.Encode] and [Decode] convert between a view and a snapshot file.
//
// # Views
//
// A single writer applies changes to an Editor and publishes a View after each batch. Any number of
// goroutines can read published views without locking. Views are copy-on-write: each shares all
// unchanged pages with its predecessor, so publishing takes constant time. A Raft snapshot is
// simply a view, which is written to disk while the editor continues.
//
//	e := snapshot.NewEditor(v)
//	e.SetPosition(index, term)
//	entry := e.Seek(id) // the entry as readers see it
//	e.Put(next)         // replaces the entry of the last Seek
//	v = e.Publish()
//	entry, owner := v.Lookup(id)
//
// A lookup hashes the key, finds one page, compares a one-byte tag per record, and does not
// allocate. [View.LookupBatch] overlaps the cache misses of many lookups. An update copies one page
// of about 256 bytes. Ending a member takes constant time, however many placements it owned. Pages
// contain no pointers, so the garbage collector does not scan them.
//
// A view can be held indefinitely, but it keeps alive the pages that newer views have replaced.
//
// # Stored and visible entries
//
// The index keeps records as they were written. Every read passes them through
// [placement.Entry.Seen], which accounts for an owner that has ended and for the barrier: the log
// index up to which removals are visible on every server. Records that are no longer visible are
// garbage, which [Editor.Collect] frees incrementally. Collection does not affect reads or the
// digest, so replicas may do it at different times.
//
// # Files
//
// FORMAT.md specifies the file format. Decode validates all input and verifies the digest of the
// decoded state. docs/storage.md explains the design.
//
// The package is pure. It reads no clock, starts no goroutine, does I/O only through the
// [io.Reader] and [io.Writer] passed to it, and returns no result that depends on map iteration
// order.
package snapshot
