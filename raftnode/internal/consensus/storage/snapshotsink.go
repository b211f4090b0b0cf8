package storage

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// syncChunkBytes is how much of a snapshot is written and synced at a time. The stall timeout
// applies per chunk, because a whole snapshot can take longer than that on a healthy disk.
const syncChunkBytes = 4 << 20

// Create starts a new snapshot.
func (s *Snapshots) Create(
	version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	defer s.lockDirectory()()
	if s.OnCreate != nil {
		s.OnCreate()
	}
	sink := &sealingSink{store: s, index: index}
	err := s.write(func() (err error) {
		if err := s.removeAbandoned(); err != nil {
			return err
		}
		if sink.SnapshotSink, err = s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans); err != nil {
			return err
		}
		s.writing[sink.ID()] = true
		d := Dir{path: sink.path()}
		return d.writeFile(sealFile, unsealed)
	})
	if IsShortage(err) {
		s.failures.Add(1)
		if sink.SnapshotSink != nil {
			_ = sink.discard() // the guard handles a disk failure
		}
	}
	if err != nil {
		return nil, err
	}
	sink.buf = bufio.NewWriterSize(syncingWriter{sink}, syncChunkBytes)
	return sink, nil
}

// write runs a snapshot write under the guard. A shortage is not fatal: the snapshot is discarded,
// and the log still has everything.
func (s *Snapshots) write(f func() error) error {
	return s.guard.writeTolerating(IsShortage, "write snapshot", f)
}

// lockDirectory serializes the creation, sealing and removal of snapshots. A follower can write its
// own snapshot while it receives one. The lock is a channel because waiting for a mutex would stop
// virtual time in tests.
func (s *Snapshots) lockDirectory() (unlock func()) {
	s.directoryLock <- struct{}{}
	return func() { <-s.directoryLock }
}

// removeAbandoned deletes the temporary directories that no sink is writing. A shortage leaves them
// behind, because deleting a directory needs a file descriptor too.
func (s *Snapshots) removeAbandoned() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), tmpSuffix); ok && !s.writing[id] {
			// If the directory was renamed, a crash must not leave a part of it under its old name.
			if err := syncPath(s.dir); err != nil {
				return err
			}
			if err := os.RemoveAll(filepath.Join(s.dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// sealingSink writes one snapshot.
type sealingSink struct {
	raft.SnapshotSink
	store  *Snapshots
	index  uint64
	buf    *bufio.Writer
	size   uint64 // bytes written to the state file
	closed bool   // the snapshot may have been moved into place
	sealed bool
	failed bool // a shortage was counted
}

// path returns the snapshot's temporary directory, which is used until Close.
func (s *sealingSink) path() string { return filepath.Join(s.store.dir, s.ID()+tmpSuffix) }

// Write appends to the snapshot's state file.
func (s *sealingSink) Write(b []byte) (int, error) { return s.buf.Write(b) }

// write runs a write that the snapshot cannot do without.
func (s *sealingSink) write(f func() error) error {
	err := s.store.write(f)
	if IsShortage(err) && !s.failed {
		s.failed = true
		s.store.failures.Add(1)
	}
	return err
}

// syncingWriter writes and syncs one chunk of the state file per call.
type syncingWriter struct{ sink *sealingSink }

// Write implements io.Writer.
func (p syncingWriter) Write(b []byte) (n int, err error) {
	if p.sink.store.guard.stopping.Load() {
		return 0, errStopping
	}
	err = p.sink.write(func() error {
		if n, err = p.sink.SnapshotSink.Write(b); err != nil {
			return err
		}
		return syncPath(filepath.Join(p.sink.path(), stateFile))
	})
	p.sink.size += uint64(n)
	return n, err
}

// Close makes the snapshot durable, seals it, and removes snapshots that are no longer needed. If a
// newer snapshot already exists, it discards this one and returns ErrOutdated. It also discards the
// snapshot after a shortage, because hashicorp/raft does not always call Cancel then.
//
// hashicorp/raft calls Close twice for the server's own snapshots.
func (s *sealingSink) Close() error {
	err := s.buf.Flush()
	defer s.store.lockDirectory()()
	if err == nil {
		err = s.seal()
	}
	if IsShortage(err) || errors.Is(err, ErrOutdated) {
		return errors.Join(err, s.discard())
	}
	return err
}

// seal moves the snapshot into place and makes it the latest. The directory must be locked.
func (s *sealingSink) seal() error {
	if s.index < s.store.newest.Load() {
		return ErrOutdated
	}
	if s.sealed {
		return nil
	}
	s.closed = true
	if err := s.write(s.SnapshotSink.Close); err != nil {
		return err
	}
	if err := s.write(func() error { return s.store.seal(s.ID()) }); err != nil {
		return err
	}
	s.sealed = true
	delete(s.store.writing, s.ID())
	s.store.size.Store(s.size)
	s.store.newest.Store(s.index)
	s.store.markSealed(s.ID())
	if err := s.store.write(s.store.reap); !IsShortage(err) { // otherwise the next snapshot reaps
		return err
	}
	return nil
}

// Cancel removes the snapshot, unless it is sealed.
func (s *sealingSink) Cancel() error {
	defer s.store.lockDirectory()()
	return s.discard()
}

// discard implements Cancel. The directory must be locked. It hides the snapshot and frees its space
// without a file descriptor, and leaves the rest to the next snapshot if there is none.
func (s *sealingSink) discard() error {
	if !s.store.writing[s.ID()] {
		return nil
	}
	delete(s.store.writing, s.ID())
	err := s.store.write(func() error {
		if !s.closed { // hashicorp/raft leaves the file open if it cannot flush it
			_ = os.Truncate(filepath.Join(s.path(), stateFile), 0)
		}
		if err := s.SnapshotSink.Cancel(); err != nil && !IsShortage(err) {
			return err
		}
		if s.closed {
			if err := os.Rename(filepath.Join(s.store.dir, s.ID()), s.path()); err != nil && !errors.Is(err, os.ErrNotExist) {
				// Not wrapped: an unsealed snapshot that stays listed is fatal even after a shortage.
				return fmt.Errorf("discard unfinished snapshot: %v", err)
			}
		}
		return s.store.removeAbandoned()
	})
	if IsShortage(err) {
		return nil
	}
	return err
}

// reap removes all snapshots older than the snapshotsRetained latest intact ones. The retention in
// hashicorp/raft would also count corrupt and unsealed snapshots.
func (s *Snapshots) reap() error {
	all, err := s.FileSnapshotStore.List()
	intact := s.intact(all)
	if err != nil || len(intact) <= snapshotsRetained {
		return err
	}
	last := slices.IndexFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == intact[snapshotsRetained-1].ID })
	for _, meta := range all[last+1:] {
		if err := os.RemoveAll(filepath.Join(s.dir, meta.ID)); err != nil {
			return err
		}
	}
	return nil
}
