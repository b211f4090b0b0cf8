package storage

import (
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
	// OnCreate is called before a snapshot is written, whether it is the server's own or the leader's.
	// It may be nil, and must be set before Raft starts.
	OnCreate func()

	dir      string
	guard    *Guard
	newest   atomic.Uint64
	size     atomic.Uint64
	failures atomic.Uint64
	restored *Restored
	bad      map[string]error
	onRead   func(bytes int)

	directoryLock chan struct{}   // see lockDirectory
	writing       map[string]bool // IDs of the open sinks; guarded by directoryLock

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
	s := &Snapshots{
		FileSnapshotStore: store, dir: dir, guard: guard, bad: map[string]error{}, onRead: d.onRead,
		directoryLock: make(chan struct{}, 1), writing: map[string]bool{},
	}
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
		s.size.Store(uint64(meta.Size))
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
		n, _ := fmt.Sscanf(id, "%d-%d-%d", &term, &index, &made)
		superseded := s.restored != nil && index <= s.restored.Index
		if n != 3 || superseded || s.bad[id] != nil {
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

// Size returns the size in bytes of the latest snapshot, or zero if there is none.
func (s *Snapshots) Size() uint64 { return s.size.Load() }

// Failures returns the number of snapshots, taken or received, that failed because of a shortage.
// See [IsShortage].
func (s *Snapshots) Failures() uint64 { return s.failures.Load() }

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
	if _, e := os.ReadDir(s.dir); e != nil || IsShortage(err) {
		return // not specific to this snapshot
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
		// hashicorp/raft skips a snapshot whatever kept it from reading the metadata.
		cause := s.checkSeal(newest)
		if cause == nil || IsShortage(cause) {
			return nil, errors.Join(errors.New("cannot list the latest snapshot now"), cause)
		}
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
