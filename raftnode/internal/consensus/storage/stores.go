package storage

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/snapshot"
)

// Stores holds Raft's persistent state.
type Stores struct {
	Log       *Log
	Vote      *VoteStore
	Snapshots *Snapshots

	probePath string
}

// OpenStores opens the log, the vote and the snapshots, and checks that they are intact and
// consistent. If id.Stores is false, it creates them, and the caller must save id with Stores set
// before using them.
//
// It returns [ErrIncomplete], [ErrNewerVersion], a [*CorruptError] or a file system error.
func (d *Dir) OpenStores(id Identity, guard *Guard, logger hclog.Logger) (_ *Stores, err error) {
	for _, name := range []string{logFile, journalFile, voteFile} {
		n, err := d.size(name)
		if err != nil {
			return nil, err
		}
		if id.Stores && n <= 0 {
			return nil, fmt.Errorf("%s: %w: %s is missing or empty", d.path, ErrIncomplete, name)
		}
		if !id.Stores && n >= 0 { // left by a crash before first use
			if err := os.Remove(d.file(name)); err != nil {
				return nil, fmt.Errorf("remove unfinished %s: %w", name, err)
			}
		}
	}
	s := &Stores{probePath: d.file(probeFile)}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if s.Log, err = openLog(d.file(logFile), d.file(journalFile), guard, false); err != nil {
		return nil, err
	}
	if s.Vote, err = openVoteStore(d.file(voteFile), guard); err != nil {
		return nil, err
	}
	if s.Snapshots, err = openSnapshots(d, guard, logger); err != nil {
		return nil, err
	}
	// bbolt syncs its files but not their directory, so a power loss could remove them.
	if err := d.sync(); err != nil {
		return nil, err
	}
	return s, s.check()
}

// check verifies the log, and that it continues where the restored snapshot ends. It clears a stale
// log, which remains if the server crashed while it installed a snapshot.
func (s *Stores) check() error {
	restored, bad := s.Snapshots.Restored()
	snapshotIndex := uint64(0)
	if restored != nil {
		snapshotIndex = restored.Index
	}
	if err := s.Log.Verify(snapshotIndex); err != nil {
		return err
	}
	first, err := s.Log.store.FirstIndex()
	if err != nil {
		return &CorruptError{Path: s.Log.path, What: "cannot read the log's index range", Err: err}
	}
	last, err := s.Log.store.LastIndex()
	if err != nil {
		return &CorruptError{Path: s.Log.path, What: "cannot read the log's index range", Err: err}
	}
	var same raft.Log
	conflicts := snapshotIndex != 0 && s.Log.get(snapshotIndex, &same) == nil && same.Term != restored.Term
	// Raft would leave a gap in the log, or never match the leader's
	endsEarlier := last != 0 && last < snapshotIndex
	if endsEarlier || conflicts {
		return s.Log.DeleteRange(first, last)
	}
	if first <= snapshotIndex+1 && (first != 0 || len(bad) == 0) {
		return nil // an older snapshot and the log cover any corrupt snapshot
	}
	what := fmt.Sprintf("the log starts at index %d, and no intact snapshot reaches it", first)
	newer := false
	for _, id := range slices.Sorted(maps.Keys(bad)) {
		what += "; " + bad[id].Error()
		if _, ok := errors.AsType[*snapshot.NewerFormatError](bad[id]); ok {
			newer = true
		}
	}
	if newer {
		return fmt.Errorf("%s: %w: %s", s.Snapshots.dir, ErrNewerVersion, what)
	}
	return &CorruptError{Path: s.Snapshots.dir, What: what}
}

// StopLongWrites makes snapshot writes and log compactions fail at their next chunk or batch. They
// are not needed for correctness, and Raft's shutdown would wait for them.
func (s *Stores) StopLongWrites() { s.Snapshots.guard.stopping.Store(true) }

// Close closes the stores that are open.
func (s *Stores) Close() error {
	var errs []error
	if s.Log != nil {
		errs = append(errs, s.Log.Close())
	}
	if s.Vote != nil {
		errs = append(errs, s.Vote.Close())
	}
	return errors.Join(errs...)
}
