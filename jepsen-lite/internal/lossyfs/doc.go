// Package lossyfs is an in-memory file system that simulates power loss. Killing a process loses
// only what the process had not yet written; a power loss also loses what it had written but not
// synced. The file system can also fail reads, writes and syncs, and delay syncs.
//
//	d, err := lossyfs.Start([]string{"lossyfs"}) // built from jepsen-lite/cmd/lossyfs
//	… // run a server with its data in d.Dir()
//	err = d.CutPower() // optional: also lose the syncs in progress
//	… // kill the server
//	err = d.PowerLoss(lossyfs.PowerLoss{})
//	… // restart the server
//	err = d.Close()
//
// A separate process serves the file system over FUSE in a private mount namespace, and other
// processes reach it through that process's root in /proc. The server exits with its parent, and
// however it exits, no mount is left behind. The server cannot also be a user of the file system,
// because a process that waits for a page of a mapped file cannot serve that page. The package
// needs Linux, root and /dev/fuse; without them [Start] returns [ErrUnavailable].
//
// A power loss keeps the file contents that were synced. Two modes decide which directory entries
// it keeps:
//   - Ordered, the default, keeps the changes made before the last sync of any file or directory,
//     like the ext4 journal.
//   - Strict keeps only the changes to directories that were themselves synced, which is all that
//     POSIX guarantees.
//
// [PowerLoss.KeepPercent] also keeps a random part of the unsynced data: arbitrary sectors, and a
// prefix of the directory changes. As on Linux, a failed sync marks its data clean without saving
// it, and the next sync succeeds.
//
// # Goroutines
//
// A [Disk] has none. [Serve] starts those of the FUSE server, which run until the process exits.
package lossyfs
