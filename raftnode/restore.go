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

// ClockStart returns the time from which [Restore] counts. It must never change, or a later restore
// could have smaller epochs.
func ClockStart() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

// RestoreConfig configures [Restore].
type RestoreConfig struct {
	// Name is the name of the new server. DataDir is its data directory, which must be empty or not
	// exist. Both are required.
	Name, DataDir string
	// View is the state to restore, as returned by [snapshot.Decode]. Required.
	View *snapshot.View
	// AboveGeneration makes the new recovery generation greater than this value. It is always
	// greater than the snapshot's, and at least the one that the clock selects. Set it if a cluster
	// with a higher generation than that has issued epochs. It must be less than
	// [fsm.GenerationMaxSQL], unless the snapshot's generation is not.
	AboveGeneration uint16
	// Now replaces the wall clock, for tests in virtual time. It must not be before [ClockStart].
	Now time.Time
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
// The new epochs follow the wall clock, so the later of two restores of one snapshot has the larger ones.
//
// If root calls Restore, the new files get the owner of the data directory, or of its nearest
// existing parent.
//
// Stop all servers of the old cluster before starting the new one. If the old cluster keeps
// running, only epochs protect your resources. On its first start, the new server waits until the
// members' leases from the old cluster have expired. For locks, see [RestoreConfig.HoldersEnded].
//
// Restore returns the errors of [RestoreConfig.Validate], or a [*RefusedError] that wraps
// [ErrNotEmpty], [ErrDataDir], [ErrClock] or [ErrNotRestorable]. If Restore is interrupted, [Open] rejects the
// directory, and Restore can be run on it again.
func Restore(c RestoreConfig) (*snapshot.View, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := storage.CheckRestore(c.DataDir); err != nil {
		return nil, c.dirError(err)
	}
	age, err := c.clockAge()
	if err != nil {
		return nil, err
	}
	self := storage.BootstrapServer{Server: c.Name, Incarnation: ulid.Make().String()}
	id := storage.Identity{
		Server:           self.Server,
		Incarnation:      self.Incarnation,
		BootstrapServers: []storage.BootstrapServer{self},
		Cluster:          bootstrap.ClusterID([]storage.BootstrapServer{self}),
		FormerTTL:        time.Duration(min(max(c.View.Cluster.MaxMemberTTL, c.View.Cluster.MaxReadLease, 1), math.MaxInt64/2)),
	}
	above := max(c.AboveGeneration, fsm.ClockGeneration(age)-1)
	v, err := fsm.Restore(c.View, id.Cluster, above, c.KeepLocks)
	if err != nil && c.AboveGeneration >= fsm.GenerationMaxSQL {
		return nil, refused(fmt.Errorf("%w: %w", ErrNotRestorable, err),
			"set --above-generation to the generation of the newest cluster, plus a small margin such as 10")
	}
	if err != nil {
		return nil, refused(fmt.Errorf("%w: %w", ErrNotRestorable, err),
			"restore another file, with the version of berth that saved it or a newer one")
	}
	v = fsm.SkipEpochs(v, age)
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

// clockAge returns the time since [ClockStart]. It rejects a clock that cannot be right: one in the
// past could repeat epochs, and one in the far future would use up the generations for good.
func (c *RestoreConfig) clockAge() (time.Duration, error) {
	now := c.Now
	if now.IsZero() {
		now = time.Now()
	}
	age := now.Sub(ClockStart())
	if age < 0 || age > fsm.ClockAgeMax {
		return 0, refused(fmt.Errorf("%w: it shows %s", ErrClock, now.UTC().Format(time.RFC3339)),
			"set the clock, because the new cluster's epochs follow it; then restore again")
	}
	return age, nil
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
