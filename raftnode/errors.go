package raftnode

import (
	"errors"
	"fmt"

	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
)

// The reasons why a server fails to start or stops by itself. All but ErrReopen are wrapped in a
// [*RefusedError] that says what to do.
var (
	// ErrOtherDisk indicates that the cluster knows a server of this name with a different data
	// directory, usually because this server's disk was wiped.
	ErrOtherDisk = bootstrap.ErrOtherDisk
	// ErrForeignCluster indicates that the data directory and the servers at [Config.Join] belong
	// to different clusters.
	ErrForeignCluster = bootstrap.ErrForeignCluster
	// ErrRemoved indicates that the server was removed from the cluster.
	ErrRemoved = bootstrap.ErrRemoved
	// ErrForming indicates that the discovered servers cannot form a cluster, for example because
	// there are too many or two have the same name.
	ErrForming = bootstrap.ErrForming
	// ErrDataDir indicates that the data directory cannot be used, for example because it is
	// locked, incomplete or corrupt.
	ErrDataDir = bootstrap.ErrDataDir
	// ErrNotEmpty indicates that the data directory passed to [Restore] is not empty.
	ErrNotEmpty = errors.New("the data directory is not empty")
	// ErrNotRestorable indicates that a snapshot is intact, but no cluster can start from it.
	ErrNotRestorable = errors.New("the snapshot cannot be restored")
	// ErrClock indicates that the wall clock is so wrong that [Restore] cannot derive epochs from it.
	ErrClock = errors.New("the clock of this machine is wrong")
	// ErrVersion indicates that this version of berth is too old for its cluster's state.
	ErrVersion = errors.New("this version is too old for its cluster")
	// ErrReopen indicates that the caller should immediately call [Open] again with the same
	// Config. The server's data is intact.
	ErrReopen = errors.New("the server must be reopened")
)

// RefusedError explains why a server cannot run, and how to fix that.
type RefusedError struct {
	// Err wraps one of this package's sentinel errors and adds details.
	Err error
	// Next is a hint for the operator: what to do next, with the commands to run.
	Next string
}

// Error returns the reason and the hint.
func (e *RefusedError) Error() string { return fmt.Sprintf("%v\n  next: %s", e.Err, e.Next) }

// Unwrap returns e.Err.
func (e *RefusedError) Unwrap() error { return e.Err }

func refused(err error, next string, args ...any) error {
	return &RefusedError{Err: err, Next: fmt.Sprintf(next, args...)}
}
