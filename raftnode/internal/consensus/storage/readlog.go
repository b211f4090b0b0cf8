package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/snapshot"
)

// openStopped locks the existing data directory of a stopped server. It returns ErrInUse,
// ErrIncomplete if there is no log, or a file system error.
func openStopped(path string) (*Dir, error) {
	if _, err := os.Stat(filepath.Join(path, logFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w: %s is missing", path, ErrIncomplete, logFile)
	} else if err != nil {
		return nil, fmt.Errorf("inspect data directory: %w", err)
	}
	return OpenDir(path)
}

// ReadLog calls f for each entry of the log in a data directory, in order, after verifying its
// checksum. It stops at the first error from f and returns it. It locks the directory while it runs
// and modifies nothing else.
//
// Its own errors are [ErrInUse], [ErrIncomplete] if there is no log, [*CorruptError], and file
// system errors.
func ReadLog(path string, f func(*raft.Log) error) (err error) {
	d, err := openStopped(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	log, err := openLog(d.file(logFile), d.file(journalFile), NewGuard(0, func(error) {}), true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return log.each(f)
}

// ReadState replays a data directory. It calls begin with the latest intact snapshot, or with an
// empty view if there is none. It then calls the function that begin returns for each later log
// entry, and returns that function's first error. onRead, if not nil, reports the bytes read from
// the snapshot.
//
// ReadState opens and checks the directory as a starting server does, including the cleanup after a
// crash. Its own errors are [ErrInUse], [ErrIncomplete], [ErrUnfinished], [ErrNewerVersion],
// [*CorruptError], and file system errors.
func ReadState(path string, onRead func(bytes int), begin func(Restored) (apply func(*raft.Log) error)) (err error) {
	d, err := openStopped(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	d.onRead = onRead
	id, _, err := d.LoadIdentity()
	if err != nil {
		return err
	}
	if !id.Stores { // OpenStores would create new stores
		return fmt.Errorf("%s: %w: the server has never run", path, ErrIncomplete)
	}
	stores, err := d.OpenStores(id, offlineGuard(), hclog.NewNullLogger())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stores.Close()) }()
	newest := Restored{View: snapshot.Empty()}
	if r, _ := stores.Snapshots.Restored(); r != nil {
		newest = *r
	}
	apply := begin(newest)
	return stores.Log.each(func(e *raft.Log) error {
		if e.Index <= newest.Index {
			return nil
		}
		return apply(e)
	})
}

// each calls f for every entry, and checks that the log has no gaps.
func (l *Log) each(f func(*raft.Log) error) error {
	first, err := l.readIndex(l.store.FirstIndex)
	if err != nil {
		return err
	}
	last, err := l.readIndex(l.store.LastIndex)
	if err != nil {
		return err
	}
	for i := first; i <= last && i != 0; i++ {
		var log raft.Log
		if err := l.get(i, &log); errors.Is(err, raft.ErrLogNotFound) {
			return &CorruptError{Path: l.path, What: fmt.Sprintf("entry %d is missing from the range %d to %d", i, first, last)}
		} else if err != nil {
			return err
		}
		if err := f(&log); err != nil {
			return err
		}
	}
	return nil
}
