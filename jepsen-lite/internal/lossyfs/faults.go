package lossyfs

import (
	"path"
	"syscall"
	"time"
)

// CapacityDefault is the default limit on the total size of the files, which are held in memory.
const CapacityDefault = 1 << 30

// filesMax limits the number of files and directories. Creating more fails with ENOSPC.
const filesMax = 1 << 16

// Faults describes the failures to inject. The zero value injects none.
type Faults struct {
	// Read, Write and Sync, if not zero, are returned by every read, write and sync. A read that is
	// served from the page cache does not reach the file system, and so does not fail.
	Read, Write, Sync syscall.Errno
	// SyncDelay is how long each sync takes.
	SyncDelay time.Duration
	// Files limits the faults above to files whose name matches this [path.Match] pattern. Empty
	// matches all files.
	Files string
	// Capacity limits the total size of the files in bytes; exceeding it fails with ENOSPC. Zero
	// means [CapacityDefault].
	Capacity int64
	// StrictDirectories selects strict mode, in which a directory entry survives a power loss only
	// if its directory was synced.
	StrictDirectories bool
}

// appliesTo reports whether the faults apply to the named file.
func (f *Faults) appliesTo(name string) bool {
	if f.Files == "" {
		return true
	}
	ok, err := path.Match(f.Files, name)
	return ok && err == nil
}

// PowerLoss describes how much unsynced data survives a power loss. The zero value keeps none.
type PowerLoss struct {
	// KeepPercent is the percentage of unsynced sectors that survive. If it is positive, a random
	// prefix of the unsynced directory changes survives too.
	KeepPercent int
	// Seed determines what survives.
	Seed uint64
}

// Stats holds the counters of a file system since it started.
type Stats struct {
	Reads, Writes, Syncs int64
	// Errors counts the operations that failed because of [Faults] or for lack of space.
	Errors int64
	// PowerLosses counts power losses. LostSectors and LostChanges count the 512-byte sectors and
	// the directory changes that they discarded.
	PowerLosses, LostSectors, LostChanges int64
	// Bytes is the total size of the files.
	Bytes int64
}
