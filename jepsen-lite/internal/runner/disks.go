package runner

import (
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/berth/berth/jepsen-lite/internal/lossyfs"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// PowerLoss cuts the power of the named servers simultaneously, even in the middle of a sync.
func (k *cluster) PowerLoss(names []string, keepPercent int, draw uint64) error {
	k.powerMu.Lock()
	defer k.powerMu.Unlock()
	each := func(do func(i int, name string) error) error {
		errs := make([]error, len(names))
		var all sync.WaitGroup
		for i, name := range names {
			all.Go(func() { errs[i] = do(i, name) })
		}
		all.Wait()
		return errors.Join(errs...)
	}
	disk := func(name string, do func(*lossyfs.Disk) error) error {
		if s := k.server(name); s != nil && s.disk != nil {
			return do(s.disk)
		}
		return nil
	}
	for _, name := range names {
		if s := k.server(name); s != nil {
			s.expectExit() // a sync may fail before the kill arrives
		}
	}
	return errors.Join(
		each(func(_ int, name string) error { return disk(name, (*lossyfs.Disk).CutPower) }),
		each(func(_ int, name string) error { return k.Kill(name) }),
		each(func(i int, name string) error {
			return disk(name, func(d *lossyfs.Disk) error {
				return d.PowerLoss(lossyfs.PowerLoss{KeepPercent: keepPercent, Seed: draw + uint64(i)})
			})
		}))
}

// Disk adds fault f to a server's disk until undo is called. The server may then exit, provided
// that it logs the disk error.
func (k *cluster) Disk(name string, f nemesis.DiskFault) (undo func() error, err error) {
	s := k.server(name)
	if s == nil || s.disk == nil {
		return func() error { return nil }, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskFaults = append(s.diskFaults, &f)
	s.diskErrors = append(s.diskErrors, diskErrorStrings(f)...)
	undo = func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.diskFaults = slices.DeleteFunc(s.diskFaults, func(x *nemesis.DiskFault) bool { return x == &f })
		return s.setDiskLocked()
	}
	return undo, s.setDiskLocked()
}

// healDisk removes all faults from the server's disk.
func (s *server) healDisk() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disk == nil {
		return nil
	}
	s.diskFaults = nil
	return s.setDiskLocked()
}

// setDiskLocked applies the combination of the active disk faults.
func (s *server) setDiskLocked() error { return s.disk.SetFaults(combineDiskFaults(s.diskFaults)) }

// healthyDisk injects no errors, and gives only the POSIX guarantee for directories: a new entry
// survives a power loss only if its own directory was synced.
var healthyDisk = lossyfs.Faults{StrictDirectories: true}

// fullBytes is a capacity that even a new server's files exceed.
const fullBytes = 1

// combineDiskFaults translates disk faults into one lossyfs configuration. The result applies to
// all files unless every fault has the same file pattern.
func combineDiskFaults(list []*nemesis.DiskFault) lossyfs.Faults {
	all := healthyDisk
	for i, f := range list {
		all.SyncDelay = max(all.SyncDelay, f.Sync)
		if f.BadSyncs {
			all.Sync = syscall.EIO
		}
		if f.Full {
			all.Capacity = fullBytes
		}
		if f.Copies {
			all.Write = syscall.ENOSPC
		}
		if f.BadWrites {
			all.Write = syscall.EIO
		}
		if f.BadReads {
			all.Read = syscall.EIO
		}
		if i == 0 {
			all.Files = f.Files
		} else if all.Files != f.Files {
			all.Files = ""
		}
	}
	return all
}

// diskErrorStrings returns the error messages that fault f can cause in a server's log.
func diskErrorStrings(f nemesis.DiskFault) (words []string) {
	if f.Full || f.Copies {
		words = append(words, syscall.ENOSPC.Error())
	}
	if f.BadSyncs || f.BadWrites || f.BadReads {
		words = append(words, syscall.EIO.Error())
	}
	return words
}
