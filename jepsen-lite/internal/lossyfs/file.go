package lossyfs

import (
	"math/rand/v2"
	"time"
)

// sectorSize is the unit that a disk writes atomically.
const sectorSize = 512

// file is a file or directory. It has a live state, which processes see, and a durable state, which
// survives a power loss.
type file struct {
	inode   uint64
	name    string // the most recent name
	mode    uint32
	modTime time.Time

	// The contents of a regular file.
	live, durable []byte
	unsynced      map[int64]struct{} // sectors in which live may differ from durable

	// The entries of a directory.
	entries, durableEntries map[string]*file
}

func (f *file) isDir() bool { return f.entries != nil }

// resize truncates the file or extends it with zeros.
func (f *file) resize(size int64) {
	for s := size / sectorSize; s*sectorSize < int64(len(f.live)); s++ {
		f.unsynced[s] = struct{}{} // the durable sector is stale, even if the file grows again
	}
	f.live = resized(f.live, size)
}

func resized(b []byte, size int64) []byte {
	old := int64(len(b))
	switch {
	case size <= old:
		return b[:size]
	case size <= int64(cap(b)):
		b = b[:size]
		clear(b[old:])
		return b
	}
	longer := make([]byte, size, size+size/4)
	copy(longer, b)
	return longer
}

// write copies b into the file, which must be long enough.
func (f *file) write(b []byte, at int64) {
	copy(f.live[at:], b)
	for s := at / sectorSize; s*sectorSize < at+int64(len(b)); s++ {
		f.unsynced[s] = struct{}{}
	}
}

// sync makes the contents durable.
func (f *file) sync() {
	f.durable = resized(f.durable, int64(len(f.live)))
	for s := range f.unsynced {
		f.syncSector(s)
	}
	clear(f.unsynced)
}

// syncSector makes sector s durable, up to the end of the file.
func (f *file) syncSector(s int64) {
	from, to := s*sectorSize, min((s+1)*sectorSize, int64(len(f.live)))
	if from < to {
		copy(f.durable[from:to], f.live[from:to])
	}
}

// failSync simulates a failed sync: it marks the sectors clean without making them durable.
func (f *file) failSync() { clear(f.unsynced) }

// losePower reverts the file to its durable state, except for about keepPercent of the unsynced
// sectors. It returns the number of sectors lost.
func (f *file) losePower(keepPercent int, random *rand.Rand) (lost int64) {
	if keepPercent > 0 && len(f.durable) > len(f.live) && random.IntN(100) < keepPercent {
		f.durable = f.durable[:len(f.live)]
	}
	for s := range int64(len(f.live)+sectorSize-1) / sectorSize {
		if _, ok := f.unsynced[s]; !ok {
			continue
		}
		if keepPercent == 0 || random.IntN(100) >= keepPercent {
			lost++
			continue
		}
		if end := min((s+1)*sectorSize, int64(len(f.live))); int64(len(f.durable)) < end {
			f.durable = resized(f.durable, end)
		}
		f.syncSector(s)
	}
	clear(f.unsynced)
	f.live = append([]byte(nil), f.durable...)
	return lost
}
