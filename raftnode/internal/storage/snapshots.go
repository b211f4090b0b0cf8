package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/snapshot"
)

const (
	// snapshotsRetained covers the latest snapshot and a fallback in case it is corrupt.
	snapshotsRetained = 2

	metaFile  = "meta.json"
	stateFile = "state.bin"
	sealFile  = "meta.crc"
	tmpSuffix = ".tmp" // hashicorp/raft's suffix for a snapshot in progress
)

// syncChunkBytes is how much of a snapshot is written and synced at a time. The stall timeout
// applies per chunk, because a whole snapshot can take longer than that on a healthy disk.
const syncChunkBytes = 4 << 20

// unsealed is the content of the seal file until the snapshot is complete. It distinguishes an
// unfinished snapshot from a corrupt one.
var unsealed = []byte("not sealed yet\n")

// Snapshots is a [raft.SnapshotStore] that wraps [raft.FileSnapshotStore], and supervises its
// writes with a [Guard].
//
// It seals each snapshot with a checksum of the metadata file, which holds the log position and the
// Raft configuration and is otherwise unprotected. It does not list snapshots that it has found to
// be corrupt.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir       string
	guard     *Guard
	closeLock chan struct{} // serializes sealingSink.Close
	newest    atomic.Uint64
	restored  *Restored
	bad       map[string]error
	onRead    func(bytes int)

	mu     sync.Mutex // guards health; only held briefly
	health health
}

// health tracks snapshot corruption that is detected while the server runs.
type health struct {
	newest  string // ID of the latest sealed snapshot
	corrupt string // ID of a corrupt snapshot: the latest or its predecessor
	err     error
}

// Restored is the latest intact snapshot of a directory, decoded.
type Restored struct {
	View *snapshot.View
	// ID identifies the snapshot, and Index and Term are its log position. View.Index may be lower,
	// because the state machine does not see Raft's internal entries.
	ID          string
	Index, Term uint64
}

// View is implemented by a reader from [Snapshots.Open] if the snapshot is already decoded.
type View interface{ View() *snapshot.View }

type decodedSnapshot struct {
	io.Reader
	view *snapshot.View
}

func (d decodedSnapshot) View() *snapshot.View { return d.view }
func (d decodedSnapshot) Close() error         { return nil }

func openSnapshots(d *Dir, guard *Guard, logger hclog.Logger) (*Snapshots, error) {
	dir := d.file(snapshotsDir)
	if err := removeUnfinished(dir); err != nil {
		return nil, err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(d.path, math.MaxInt, logger) // reap enforces retention instead
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s := &Snapshots{FileSnapshotStore: store, dir: dir, guard: guard, closeLock: make(chan struct{}, 1), bad: map[string]error{}, onRead: d.onRead}
	return s, s.verify()
}

// removeUnfinished deletes snapshots that a crash left incomplete. This is safe because nothing
// depends on them yet and the log has not been compacted.
func removeUnfinished(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("open snapshots: %w", err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !strings.HasSuffix(path, tmpSuffix) {
			if seal, err := os.ReadFile(filepath.Join(path, sealFile)); err != nil || !bytes.Equal(seal, unsealed) {
				continue
			}
			// Rename first, so that a crash during the removal leaves nothing that looks like a
			// corrupt snapshot.
			if err := errors.Join(os.Rename(path, path+tmpSuffix), syncPath(dir)); err != nil {
				return fmt.Errorf("remove unfinished snapshot: %w", err)
			}
			path += tmpSuffix
		}
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("remove unfinished snapshot: %w", err)
		}
	}
	return nil
}

// verify decodes the latest intact snapshot, and records the errors of any newer ones.
func (s *Snapshots) verify() error {
	list, err := s.FileSnapshotStore.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, meta := range list {
		if s.restored != nil {
			break // older snapshots are not needed
		}
		view, err := s.decode(meta.ID)
		if err != nil {
			s.bad[meta.ID] = err
			continue
		}
		s.restored = &Restored{View: view, ID: meta.ID, Index: meta.Index, Term: meta.Term}
		s.newest.Store(meta.Index)
		s.health.newest = meta.ID
	}
	return s.verifyMetadata()
}

// verifyMetadata records the snapshots newer than the restored one whose metadata is unreadable.
// hashicorp/raft silently skips them. If the log was cleared for such a snapshot, the server would
// then start with an empty state.
func (s *Snapshots) verifyMetadata() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	for _, e := range entries {
		id := e.Name()
		var term, index, made uint64
		if n, _ := fmt.Sscanf(id, "%d-%d-%d", &term, &index, &made); n != 3 || s.restored != nil && index <= s.restored.Index || s.bad[id] != nil {
			continue
		}
		b, err := os.ReadFile(filepath.Join(s.dir, id, metaFile))
		switch {
		case err != nil:
			s.bad[id] = fmt.Errorf("read snapshot: %w", err)
		case json.Unmarshal(b, &raft.SnapshotMeta{}) != nil:
			s.bad[id] = &CorruptError{Path: filepath.Join(s.dir, id), What: "snapshot metadata is unreadable"}
		}
	}
	return nil
}

func (s *Snapshots) decode(id string) (*snapshot.View, error) {
	_, r, err := s.open(id)
	if err != nil {
		return nil, err
	}
	view, err := snapshot.Decode(countingReader(r, s.onRead))
	if err := errors.Join(err, r.Close()); err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(s.dir, id), err)
	}
	return view, nil
}

// open opens a snapshot after verifying its seal and checksum.
func (s *Snapshots) open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.checkSeal(id); err != nil {
		return nil, nil, err
	}
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, &CorruptError{Path: filepath.Join(s.dir, id), What: "cannot open snapshot", Err: err}
	}
	return meta, r, nil
}

// Restored returns the latest snapshot that was intact at startup, or nil. It also returns the
// errors of newer snapshots, by ID. Those are left on disk.
func (s *Snapshots) Restored() (*Restored, map[string]error) { return s.restored, s.bad }

// Newest returns the log index of the latest snapshot that was found, taken or installed.
func (s *Snapshots) Newest() *atomic.Uint64 { return &s.newest }

// Damaged returns an error if the latest snapshot has become unreadable. The caller should then
// take a new one.
func (s *Snapshots) Damaged() error {
	if h := s.currentHealth(); h.corrupt == h.newest {
		return h.err
	}
	return nil
}

func (s *Snapshots) currentHealth() health {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.health
}

// markCorrupt records that the latest snapshot is unreadable. If its predecessor was too, the disk
// is losing data, and markCorrupt stops the server.
func (s *Snapshots) markCorrupt(id string, err error) {
	if _, e := os.ReadDir(s.dir); e != nil {
		return // not specific to this snapshot; perhaps too many open files
	}
	s.mu.Lock()
	before := s.health.corrupt
	if before == "" && id == s.health.newest {
		s.health.corrupt, s.health.err = id, err
	}
	s.mu.Unlock()
	if before != "" && before != id {
		s.guard.Fail(fmt.Errorf("two consecutive snapshots are corrupt: %w", err))
	}
}

// markSealed records a new latest snapshot. It only keeps tracking a corrupt snapshot that is the
// direct predecessor.
func (s *Snapshots) markSealed(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.health.corrupt != s.health.newest {
		s.health.corrupt, s.health.err = "", nil
	}
	s.health.newest = id
}

// List returns the intact snapshots, latest first. It fails if the latest is corrupt. Otherwise
// hashicorp/raft would send the previous one to a follower forever, because the log no longer
// reaches back to it.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	if err := s.Damaged(); err != nil {
		return nil, err
	}
	newest := s.currentHealth().newest
	all, err := s.FileSnapshotStore.List()
	if err != nil {
		return nil, err
	}
	if newest != "" && !slices.ContainsFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == newest }) {
		err := &CorruptError{Path: filepath.Join(s.dir, newest), What: "snapshot metadata is unreadable"}
		s.markCorrupt(newest, err)
		return nil, err
	}
	return s.intact(all), nil
}

// intact returns the snapshots in all that are not known to be corrupt.
func (s *Snapshots) intact(all []*raft.SnapshotMeta) (list []*raft.SnapshotMeta) {
	corrupt := s.currentHealth().corrupt
	for _, meta := range all {
		if s.bad[meta.ID] == nil && meta.ID != corrupt {
			list = append(list, meta)
		}
	}
	return list
}

// Open opens a snapshot. The first time that it opens the snapshot decoded at startup, it returns a
// reader that implements [View], which passes ownership of the view to the state machine.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if r := s.restored; r != nil && r.ID == id && r.View != nil {
		list, err := s.List()
		if err != nil {
			return nil, nil, err
		}
		for _, meta := range list {
			if meta.ID == id {
				view := r.View
				r.View = nil
				return meta, decodedSnapshot{bytes.NewReader(nil), view}, nil
			}
		}
	}
	newest := s.currentHealth().newest // read first: a snapshot that is being sealed is not corrupt
	meta, r, err := s.open(id)
	if err != nil && id == newest {
		s.markCorrupt(id, err)
	}
	return meta, r, err
}

// Create starts a new snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink := &sealingSink{store: s, index: index}
	err := s.write(func() (err error) {
		if sink.SnapshotSink, err = s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans); err != nil {
			return err
		}
		d := Dir{path: sink.path()}
		return d.writeFile(sealFile, unsealed)
	})
	if err != nil {
		return nil, err
	}
	sink.buf = bufio.NewWriterSize(syncingWriter{sink}, syncChunkBytes)
	return sink, nil
}

// write runs a snapshot write under the guard.
func (s *Snapshots) write(f func() error) error { return s.guard.write("write snapshot", f) }

type sealingSink struct {
	raft.SnapshotSink
	store *Snapshots
	index uint64
	buf   *bufio.Writer
}

// path returns the snapshot's temporary directory, which is used until Close.
func (s *sealingSink) path() string { return filepath.Join(s.store.dir, s.ID()+tmpSuffix) }

// Write appends to the snapshot's state file.
func (s *sealingSink) Write(b []byte) (int, error) { return s.buf.Write(b) }

// syncingWriter writes and syncs one chunk of the state file per call.
type syncingWriter struct{ sink *sealingSink }

// Write implements io.Writer.
func (p syncingWriter) Write(b []byte) (n int, err error) {
	if p.sink.store.guard.stopping.Load() {
		return 0, errStopping
	}
	err = p.sink.store.write(func() error {
		if n, err = p.sink.SnapshotSink.Write(b); err != nil {
			return err
		}
		return syncPath(filepath.Join(p.sink.path(), stateFile))
	})
	return n, err
}

// Close makes the snapshot durable, seals it, and removes snapshots that are no longer needed. If a
// newer snapshot already exists, it discards this one and returns ErrOutdated.
//
// A follower can write its own snapshot while it receives one, so calls are serialized: during
// Close, all other closed snapshots are sealed. The lock is a channel because waiting for a mutex
// would stop virtual time in tests.
func (s *sealingSink) Close() error {
	if err := s.buf.Flush(); err != nil {
		return err
	}
	s.store.closeLock <- struct{}{}
	defer func() { <-s.store.closeLock }()
	if s.index < s.store.newest.Load() {
		return errors.Join(ErrOutdated, s.Cancel())
	}
	if err := s.store.write(s.SnapshotSink.Close); err != nil {
		return err
	}
	if err := s.store.write(func() error { return s.store.seal(s.ID()) }); err != nil {
		return err
	}
	s.store.newest.Store(max(s.store.newest.Load(), s.index))
	s.store.markSealed(s.ID())
	return s.store.write(s.store.reap)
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

// Cancel removes the snapshot.
func (s *sealingSink) Cancel() error { return s.store.write(s.SnapshotSink.Cancel) }

func (s *Snapshots) seal(id string) error {
	crc, err := s.metaChecksum(id)
	if err != nil {
		return err
	}
	d := Dir{path: filepath.Join(s.dir, id)}
	return d.writeFile(sealFile, binary.LittleEndian.AppendUint32(nil, crc))
}

func (s *Snapshots) metaChecksum(id string) (uint32, error) {
	b, err := os.ReadFile(filepath.Join(s.dir, id, metaFile))
	if err != nil {
		return 0, fmt.Errorf("read snapshot: %w", err)
	}
	return crc32.Checksum(b, castagnoli), nil
}

func (s *Snapshots) checkSeal(id string) error {
	path := filepath.Join(s.dir, id)
	crc, err := s.metaChecksum(id)
	if err != nil {
		return err
	}
	seal, err := os.ReadFile(filepath.Join(path, sealFile))
	if err != nil {
		return &CorruptError{Path: path, What: "cannot read the snapshot's seal", Err: err}
	}
	if len(seal) != crcBytes || binary.LittleEndian.Uint32(seal) != crc {
		return &CorruptError{Path: path, What: "snapshot metadata does not match its seal"}
	}
	return nil
}
