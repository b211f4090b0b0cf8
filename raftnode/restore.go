package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/snapshot"
)

// RestoreConfig configures [Restore].
type RestoreConfig struct {
	// Name is the name of the new server. DataDir is its data directory, which must be empty or not
	// exist. Both are required.
	Name, DataDir string
	// View is the state to restore, as returned by [snapshot.Decode]. Required.
	View *snapshot.View
	// AboveGeneration makes the new recovery generation greater than this value. It is always
	// greater than the snapshot's. If other clusters were already restored from any snapshot of the
	// same cluster, set it to the generation of the newest one. Otherwise that cluster may have
	// issued the same epochs as the new one, or larger ones. It must be less than
	// [fsm.GenerationMaxSQL], unless the snapshot's generation is not.
	AboveGeneration uint16
	// KeepLocks keeps the snapshot's sessions and locks. By default they are dropped, and holders
	// must acquire their locks again.
	KeepLocks bool
	// HoldersEnded asserts that no process still relies on a lock from the previous cluster.
	// Without it, the new cluster grants no locks until all old ones must have expired. That takes
	// the maximum session TTL plus the longest lock-delay in the snapshot, both extended by the
	// clock-drift margin.
	HoldersEnded bool
	// OnWritten and OnRead, if not nil, report progress: first the bytes written, then the bytes
	// read back for verification.
	OnWritten, OnRead func(bytes int)
	// DryRun performs all checks but writes nothing.
	DryRun bool
}

// Validate returns a [*FieldError] for each problem in c, combined with [errors.Join].
func (c RestoreConfig) Validate() error {
	var errs []error
	if bad, ok := errors.AsType[*placement.MemberError](placement.MemberID(c.Name).Validate()); ok { // server names follow the rules for member names
		errs = append(errs, &FieldError{Field: "Name", Value: c.Name, Rule: bad.Rule})
	}
	if c.DataDir == "" {
		errs = append(errs, &FieldError{Field: "DataDir", Rule: "must be set"})
	}
	return errors.Join(errs...)
}

// Restore creates the data directory for the first server of a new cluster from a snapshot, and
// returns the restored state. [fsm.Restore] describes how that state differs from the snapshot's.
// Afterwards, start the server with its usual [Config]. Servers with empty data directories then
// join it.
//
// If root calls Restore, the new files get the owner of the data directory, or of its nearest
// existing parent.
//
// Stop all servers of the old cluster before starting the new one. If the old cluster keeps
// running, only epochs protect your resources. On its first start, the new server waits until the
// members' leases from the old cluster have expired. For locks, see [RestoreConfig.HoldersEnded].
//
// Restore returns the errors of [RestoreConfig.Validate], or a [*RefusedError] that wraps
// [ErrNotEmpty], [ErrDataDir] or [ErrNotRestorable]. If Restore is interrupted, [Open] rejects the
// directory, and Restore can be run on it again.
func Restore(c RestoreConfig) (*snapshot.View, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := storage.CheckRestore(c.DataDir); err != nil {
		return nil, c.dirError(err)
	}
	self := storage.BootstrapServer{Server: c.Name, Incarnation: ulid.Make().String()}
	id := storage.Identity{
		Server:           self.Server,
		Incarnation:      self.Incarnation,
		BootstrapServers: []storage.BootstrapServer{self},
		Cluster:          bootstrap.ClusterID([]storage.BootstrapServer{self}),
		FormerTTL:        time.Duration(min(max(c.View.Cluster.MaxMemberTTL, c.View.Cluster.MaxReadLease, 1), math.MaxInt64/2)),
	}
	v, err := fsm.Restore(c.View, id.Cluster, c.AboveGeneration, c.KeepLocks)
	if err != nil && c.AboveGeneration >= fsm.GenerationMaxSQL {
		return nil, refused(fmt.Errorf("%w: %w", ErrNotRestorable, err),
			"set --above-generation to the generation of the newest cluster, plus a small margin such as 10")
	}
	if err != nil {
		return nil, refused(fmt.Errorf("%w: %w", ErrNotRestorable, err),
			"restore another file, with the version of berth that saved it or a newer one")
	}
	if !c.HoldersEnded {
		v = fsm.AwaitHolders(v, c.View)
	}
	if c.DryRun {
		return v, nil
	}
	if err := storage.Restore(c.DataDir, id, v, storage.Progress{Written: c.OnWritten, Read: c.OnRead}); err != nil {
		return nil, c.dirError(err)
	}
	return v, nil
}

// dirError wraps an error from the target directory in a *RefusedError with a hint.
func (c *RestoreConfig) dirError(err error) error {
	switch {
	case errors.Is(err, storage.ErrNotEmpty):
		return refused(fmt.Errorf("%w: %w", ErrNotEmpty, err),
			"use a --data-dir that is empty or does not exist; "+
				"a restored cluster must not reuse a data directory of the previous one")
	case errors.Is(err, storage.ErrInUse):
		return refused(fmt.Errorf("%w: %w", ErrDataDir, err), "stop the process that uses %s, or choose another --data-dir", c.DataDir)
	case errors.Is(err, fs.ErrPermission):
		return refused(fmt.Errorf("%w: %w", ErrDataDir, err),
			"let the user that runs berth write to %s, or choose another --data-dir; then restore again", c.DataDir)
	}
	return refused(fmt.Errorf("%w: %w", ErrDataDir, err),
		"check that %s is on a disk that is mounted, writable and not full, "+
			"or choose another --data-dir; then restore again", c.DataDir)
}
