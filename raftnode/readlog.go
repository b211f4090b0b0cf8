package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/snapshot"
)

// LogEntry is one entry of a server's Raft log, as stored on disk.
type LogEntry struct {
	Index, Term uint64
	// Command is the input to the state machine, or nil for Raft's internal entries. The caller may
	// retain it.
	Command []byte
}

// ReadLog calls f for each log entry in the data directory of a stopped server, in order. It
// verifies each entry's checksum. The newest entries may be uncommitted, and the oldest may have
// been compacted into a snapshot.
//
// If f returns an error, ReadLog stops and returns it. Any other error is a [*RefusedError] that
// wraps [ErrDataDir].
func ReadLog(dataDir string, f func(LogEntry) error) error {
	var callbackErr error
	err := storage.ReadLog(dataDir, func(e *raft.Log) error {
		x := LogEntry{Index: e.Index, Term: e.Term}
		if e.Type == raft.LogCommand {
			x.Command = e.Data
		}
		callbackErr = f(x)
		return callbackErr
	})
	if err == nil || callbackErr != nil {
		return callbackErr
	}
	return offlineReadError(dataDir, err)
}

// offlineReadError wraps an error from reading a stopped server's data directory in a *RefusedError
// with a hint.
func offlineReadError(dataDir string, err error) error {
	err = fmt.Errorf("%w: %w", ErrDataDir, err)
	_, isCorrupt := errors.AsType[*storage.CorruptError](err)
	switch {
	case errors.Is(err, storage.ErrInUse):
		return refused(err, "stop the server, or read a copy of %s", dataDir)
	case errors.Is(err, storage.ErrNewerVersion), errors.Is(err, fsm.ErrUnknownCommand), errors.Is(err, fsm.ErrFeatureLevel):
		return refused(err, "use the version of berth that wrote %s, or a newer one", dataDir)
	// a recovered disk may be mounted read-only
	case errors.Is(err, os.ErrPermission), errors.Is(err, syscall.EROFS):
		return refused(err, "read a copy of %s that you can write to: reading locks the directory", dataDir)
	case isCorrupt:
		return refused(err, "use the --data-dir of another server; "+
			"if none is left, berth snapshot restore accepts any state.bin below %s, each of which holds an older state",
			filepath.Join(dataDir, "snapshots"))
	}
	return refused(err, "use the --data-dir of a stopped server")
}

// ReadState returns the state in the data directory of a stopped server: its newest snapshot with
// all later log entries applied. Pass the result to [Restore] if a majority of the disks is lost.
//
// The newest entries may never have been committed, and other disks may hold newer ones. The view's
// Index and Term are those of the last log entry. To pick the newest state of several servers,
// compare Term first and then Index.
//
// If onRead is not nil, it is called with the number of snapshot bytes as they are read. Any error
// is a [*RefusedError] that wraps [ErrDataDir], or [ErrNotRestorable] if the server has no state
// yet.
func ReadState(dataDir string, onRead func(bytes int)) (*snapshot.View, error) {
	var (
		m           *fsm.Machine
		index, term uint64
	)
	err := storage.ReadState(dataDir, onRead, func(r storage.Restored) func(*raft.Log) error {
		m, index, term = fsm.New(r.View), r.Index, r.Term
		return func(e *raft.Log) error {
			index, term = e.Index, e.Term
			if e.Type != raft.LogCommand {
				return nil
			}
			out, err := m.Apply(e.Index, e.Term, e.Data)
			if err == nil {
				m.Reuse(out)
			}
			return err
		}
	})
	if err != nil {
		return nil, offlineReadError(dataDir, err)
	}
	v := m.Publish()
	if v.Cluster.ID == "" {
		return nil, refused(fmt.Errorf("%s: %w: %w", dataDir, ErrNotRestorable, fsm.ErrNoState),
			"use the --data-dir of a server that has been part of a running cluster")
	}
	e := snapshot.NewEditor(v)
	e.SetPosition(index, term)
	return e.Publish(), nil
}
