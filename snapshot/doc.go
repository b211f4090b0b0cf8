// Package snapshot holds the cluster's state in memory and on disk. An application does not need it,
// and neither do backups, which berth snapshot makes and restores. Import it to write a tool that reads
// a snapshot file: [Decode] returns a [View], whose methods list and look up what the file holds.
//
// A View is an immutable copy of every placement, member and lock as of one log index. An [Editor]
// produces successive views. [View.Encode] and Decode convert between a view and a snapshot file.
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
// # The index
//
// The index uses linear hashing. Buckets split and merge one at a time, so no write pays for a
// rehash.
//
//	root ─▶ branch (64 chunks) ─▶ chunk (16 pages) ─▶ page: head │ tags │ records
//
// Every page and tree node carries the generation that wrote it. The editor copies one of an older
// generation before it changes it, and publishing starts a new generation. A page holds one bucket.
// A record holds a four-byte slot number in place of its owner, so ending a member updates one slot.
// UUID keys in canonical lowercase form are packed into 16 bytes. On amd64 they have an assembly fast
// path, which -tags purego and the race detector disable. Scans are limited by the records that they
// examine. Their order differs between replicas, so a cursor is only valid for its view.
//
// These alternatives were rejected:
//
//   - A Go map: publishing would copy it, or readers would need a lock, and the collector would scan it.
//   - A persistent tree, or a B-tree on disk: a lookup would take dependent loads, or disk access.
//   - Fixed-size pages, or pages as slices: both avoid unsafe, but the first wastes a third of each
//     page, and the second triples the size of the directory.
//   - A directory with fewer levels: lookups would be faster, but every batch would copy much more.
//   - Secondary indexes by member or phase: every update would pay for listings that are rare.
//   - A timestamp per placement: it would add eight bytes, and the epoch and the timeline give nearly
//     the same information.
//   - A Merkle tree, or a hash of the encoding: replicas only need to know whether they differ, and a
//     full pass is too slow.
//   - A hash seed per server: decoding would rehash every record, and each update would compute a
//     second hash for the digest.
//   - GOEXPERIMENT=simd instead of assembly: a plain go install does not enable it.
//
// # Other tables
//
// Sessions, locks, blocks, moves and crash records are treaps with random priorities, so clients
// cannot choose keys that unbalance them. Incarnations, kinds and servers are maps with 256 shards.
// Request results are a queue that is discarded in chunks of 256, and the editor finds them through a
// hash table with a random seed. The timeline has up to 1,024 pairs of log index and time, thinned so
// that a time is known to about 2% of its age.
//
// # Files
//
// FORMAT.md specifies the file format. Decode validates all input and verifies the digest of the
// decoded state. docs/internals/storage.md explains the design.
//
// The package is pure. It reads no clock, starts no goroutine, does I/O only through the
// [io.Reader] and [io.Writer] passed to it, and returns no result that depends on map iteration
// order.
package snapshot
