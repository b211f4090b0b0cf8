package storage

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// ErrInUse indicates that another process has locked the data directory.
var ErrInUse = errors.New("data directory is in use")

// ErrIncomplete indicates that files are missing from a data directory. The server may have lost
// votes or acknowledged entries, so it must not rejoin the cluster under its old identity.
var ErrIncomplete = errors.New("data directory is incomplete")

// ErrStalled indicates that a disk write did not finish within the stall timeout.
var ErrStalled = errors.New("disk is unresponsive")

// ErrOutdated indicates that a snapshot was discarded because a newer one exists. No data is lost.
var ErrOutdated = errors.New("a newer snapshot exists")

// errStopping indicates that a write was skipped because the server is shutting down. It is not a
// disk failure.
var errStopping = errors.New("server is stopping")

// ErrNewerVersion indicates that a newer version of berth wrote a snapshot, and that the older
// snapshots and the log cannot replace it.
var ErrNewerVersion = errors.New("data directory was written by a newer version")

// IsShortage reports whether err is a lack of file descriptors, kernel memory or disk space. Unlike
// other errors, these cast no doubt on the data that was written earlier.
func IsShortage(err error) bool {
	return slices.ContainsFunc([]error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC, syscall.EDQUOT},
		func(e error) bool { return errors.Is(err, e) })
}

// CorruptError indicates that a file's content differs from what was written.
type CorruptError struct {
	// Path is the corrupt file or directory.
	Path string
	// What describes the problem.
	What string
	// Err is the underlying error, if any.
	Err error
}

// Error returns the path and the problem.
func (e *CorruptError) Error() string {
	s := fmt.Sprintf("%s is corrupt: %s", e.Path, e.What)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap returns the underlying error.
func (e *CorruptError) Unwrap() error { return e.Err }
