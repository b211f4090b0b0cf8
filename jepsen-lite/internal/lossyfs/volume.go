package lossyfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"
)

// volume is the state of the file system, independent of FUSE. Its methods are safe for concurrent
// use, and only they may access a file. They return the errno that the calling process sees.
type volume struct {
	mu        sync.Mutex // guards all fields, and all files
	root      *file      // the top directory
	lastInode uint64     // highest inode number assigned
	count     int        // files and directories that are linked
	faults    Faults     // the faults to inject
	stats     Stats
	open      int           // number of open files
	journal   [][]dirChange // directory changes that are not yet durable
	cutAt     time.Time     // when the power was cut; zero while it is on
}

// dirChange adds a directory entry, or removes it if file is nil.
type dirChange struct {
	dir  *file
	name string
	file *file
}

func newVolume() *volume {
	v := &volume{}
	v.root = v.newFile(syscall.S_IFDIR | 0o755)
	return v
}

func (v *volume) newFile(mode uint32) *file {
	v.lastInode++
	f := &file{inode: v.lastInode, mode: mode, modTime: time.Now(), unsynced: map[int64]struct{}{}}
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		f.entries, f.durableEntries = map[string]*file{}, map[string]*file{}
	}
	return f
}

// changeLocked applies directory changes. A power loss keeps or discards them together.
func (v *volume) changeLocked(changes ...dirChange) {
	for _, c := range changes {
		c.apply(c.dir.entries)
		if c.file != nil {
			c.file.name = c.name
		}
		c.dir.modTime = time.Now()
	}
	v.journal = append(v.journal, changes)
}

func (c dirChange) apply(entries map[string]*file) {
	if c.file == nil {
		delete(entries, c.name)
		return
	}
	entries[c.name] = c.file
}

// commitLocked makes the first n journal records durable.
func (v *volume) commitLocked(n int) {
	for _, changes := range v.journal[:n] {
		for _, c := range changes {
			c.apply(c.dir.durableEntries)
		}
	}
	v.journal = slices.Delete(v.journal, 0, n)
}

// commitDirLocked makes only the changes to dir durable.
func (v *volume) commitDirLocked(dir *file) {
	var rest [][]dirChange
	for _, changes := range v.journal {
		var others []dirChange
		for _, c := range changes {
			if c.dir == dir {
				c.apply(dir.durableEntries)
				continue
			}
			others = append(others, c)
		}
		if others != nil {
			rest = append(rest, others)
		}
	}
	v.journal = rest
}

func (v *volume) lookup(dir *file, name string) (*file, syscall.Errno) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := dir.entries[name]
	if f == nil {
		return nil, syscall.ENOENT
	}
	return f, 0
}

func (v *volume) create(dir *file, name string, mode uint32) (*file, syscall.Errno) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if dir.entries[name] != nil {
		return nil, syscall.EEXIST
	}
	if v.count >= filesMax {
		v.stats.Errors++
		return nil, syscall.ENOSPC
	}
	v.count++
	f := v.newFile(mode)
	v.changeLocked(dirChange{dir, name, f})
	return f, 0
}

func (v *volume) remove(dir *file, name string) syscall.Errno {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := dir.entries[name]
	switch {
	case f == nil:
		return syscall.ENOENT
	case len(f.entries) > 0:
		return syscall.ENOTEMPTY
	}
	v.unlinkedLocked(f)
	v.changeLocked(dirChange{dir, name, nil})
	return 0
}

// unlinkedLocked updates the counters for a file that is no longer in any directory.
func (v *volume) unlinkedLocked(f *file) {
	v.count--
	v.stats.Bytes -= int64(len(f.live))
}

func (v *volume) rename(dir *file, name string, toDir *file, to string) syscall.Errno {
	v.mu.Lock()
	defer v.mu.Unlock()
	f, old := dir.entries[name], toDir.entries[to]
	switch {
	case f == nil:
		return syscall.ENOENT
	case f == old:
		return 0
	case old != nil && len(old.entries) > 0:
		return syscall.ENOTEMPTY
	}
	if old != nil {
		v.unlinkedLocked(old)
	}
	v.changeLocked(dirChange{dir, name, nil}, dirChange{toDir, to, f})
	return 0
}

// dirEntry is a directory entry.
type dirEntry struct {
	name string
	file *file
}

// list returns the entries of dir, sorted by name.
func (v *volume) list(dir *file) (out []dirEntry) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(dir.entries)) {
		out = append(out, dirEntry{name, dir.entries[name]})
	}
	return out
}

// resizeLocked sets the size of f, or returns ENOSPC if that would exceed the capacity.
func (v *volume) resizeLocked(f *file, size int64) syscall.Errno {
	capacity := v.faults.Capacity
	if capacity == 0 {
		capacity = CapacityDefault
	}
	more := size - int64(len(f.live))
	if more > 0 && v.stats.Bytes+more > capacity {
		v.stats.Errors++
		return syscall.ENOSPC
	}
	v.stats.Bytes += more
	f.resize(size)
	f.modTime = time.Now()
	return 0
}

func (v *volume) resize(f *file, size int64) syscall.Errno {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.resizeLocked(f, size)
}

// injectErrorLocked returns e, and counts it, if the faults apply to f. Otherwise it returns 0.
func (v *volume) injectErrorLocked(f *file, e syscall.Errno) syscall.Errno {
	if e == 0 || !v.faults.appliesTo(f.name) {
		return 0
	}
	v.stats.Errors++
	return e
}

func (v *volume) read(f *file, b []byte, at int64) (int, syscall.Errno) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stats.Reads++
	if e := v.injectErrorLocked(f, v.faults.Read); e != 0 {
		return 0, e
	}
	if at >= int64(len(f.live)) {
		return 0, 0
	}
	return copy(b, f.live[at:]), 0
}

func (v *volume) write(f *file, b []byte, at int64) syscall.Errno {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stats.Writes++
	if e := v.injectErrorLocked(f, v.faults.Write); e != 0 {
		return e
	}
	if end := at + int64(len(b)); end > int64(len(f.live)) {
		if e := v.resizeLocked(f, end); e != 0 {
			return e
		}
	}
	f.write(b, at)
	f.modTime = time.Now()
	return 0
}

// sync makes a file, or the entries of a directory, durable.
func (v *volume) sync(f *file) syscall.Errno {
	v.mu.Lock()
	v.stats.Syncs++
	delay := v.faults.SyncDelay
	if !v.faults.appliesTo(f.name) {
		delay = 0
	}
	v.mu.Unlock()
	time.Sleep(delay)
	v.mu.Lock()
	defer v.mu.Unlock()
	if cut := v.cutAt; !cut.IsZero() {
		v.mu.Unlock()
		time.Sleep(time.Until(cut.Add(killGracePeriod)))
		v.mu.Lock()
		return syscall.EIO // the caller has been killed by now and never sees this
	}
	if e := v.injectErrorLocked(f, v.faults.Sync); e != 0 {
		f.failSync()
		return e
	}
	if !f.isDir() {
		f.sync()
	}
	switch {
	case !v.faults.StrictDirectories:
		v.commitLocked(len(v.journal))
	case f.isDir():
		v.commitDirLocked(f)
	}
	return 0
}

// killGracePeriod is how long a sync blocks after the power is cut, so that its caller is killed
// before it sees the result. The sync cannot block forever, because a killed process exits only
// after its sync returns.
const killGracePeriod = 100 * time.Millisecond

// cutPower prevents anything from becoming durable until losePower is called.
func (v *volume) cutPower() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cutAt = time.Now()
}

func (v *volume) setFaults(f Faults) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.faults = f
}

func (v *volume) currentStats() Stats {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.stats
}

// addOpenFiles adjusts the number of open files by 1 or -1.
func (v *volume) addOpenFiles(by int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.open += by
}

// losePower reverts the volume to its durable state, plus the part of the unsynced data that l
// keeps. If files are open, their processes are still running, so it does nothing and returns the
// number of open files.
func (v *volume) losePower(l PowerLoss) (open int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.open > 0 {
		return v.open
	}
	v.cutAt = time.Time{}
	random := rand.New(rand.NewPCG(l.Seed, 0))
	if l.KeepPercent > 0 && len(v.journal) > 0 {
		v.commitLocked(random.IntN(len(v.journal) + 1))
	}
	v.stats.PowerLosses++
	v.stats.LostChanges += int64(len(v.journal))
	v.journal, v.count, v.stats.Bytes = nil, 0, 0
	v.revertLocked(v.root, l.KeepPercent, random)
	return 0
}

// revertLocked applies a power loss to the tree under f. It visits entries in name order, so the
// seed determines the result.
func (v *volume) revertLocked(f *file, keepPercent int, random *rand.Rand) {
	if !f.isDir() {
		v.stats.LostSectors += f.losePower(keepPercent, random)
		v.stats.Bytes += int64(len(f.live))
		return
	}
	f.entries = maps.Clone(f.durableEntries)
	for _, name := range slices.Sorted(maps.Keys(f.entries)) {
		c := f.entries[name]
		c.name = name
		v.count++
		v.revertLocked(c, keepPercent, random)
	}
}
