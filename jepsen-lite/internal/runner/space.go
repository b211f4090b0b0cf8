package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"
)

const (
	// spaceMin is the free space needed to start a run. An 8s run with three servers writes about 7
	// MB, and a binary with skewable clocks takes 60 MB.
	spaceMin = 128 << 20
	// spaceFloor is the free space at which a run is aborted. It leaves the processes enough to
	// write for another second or two, so that they do not each fail in a different way.
	spaceFloor = 32 << 20
	// filesMin is the number of free inodes needed.
	filesMin = 1000
	// spaceInterval is how often free space is checked.
	spaceInterval = 200 * time.Millisecond
	// maxStall is how long the test process itself may stall. After a longer stall the checkers
	// would blame the cluster for the clients' delays.
	maxStall = 5 * time.Second
)

// SpaceError indicates that a directory that the run writes to is too full. The run either did not
// start, or was aborted and its directory removed.
type SpaceError struct {
	// Path is the directory, and Use describes its purpose.
	Path, Use string
	// Err is the failed operation or the shortfall.
	Err error
}

// Error names the directory and suggests a remedy.
func (e *SpaceError) Error() string {
	next := "or choose another directory with --store"
	if e.Use == scratchUse {
		next = "or choose another directory with the environment variable TMPDIR"
	}
	return fmt.Sprintf("not enough space in %s, %s: %v; free some space, %s", e.Path, e.Use, e.Err, next)
}

// Unwrap returns the underlying error.
func (e *SpaceError) Unwrap() error { return e.Err }

const (
	storeUse   = "the directory for runs"
	scratchUse = "the directory for temporary files"
)

// checkSpace returns a SpaceError if path, which need not exist yet, has fewer than the given
// number of bytes free.
func checkSpace(path, use string, bytes uint64) error {
	at, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	var s unix.Statfs_t
	for {
		if err = unix.Statfs(at, &s); !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) {
			break
		}
		at = filepath.Dir(at)
	}
	if err != nil {
		return &UnavailableError{fmt.Errorf("check free space in %s, %s: %w", path, use, err)}
	}
	if free := uint64(s.Bavail) * uint64(s.Bsize); free < bytes {
		return &SpaceError{path, use, fmt.Errorf("%s free, need %s", humanize.IBytes(free), humanize.IBytes(bytes))}
	}
	if s.Files > 0 && uint64(s.Ffree) < filesMin {
		return &SpaceError{path, use, fmt.Errorf("%d inodes free, need %d", s.Ffree, filesMin)}
	}
	return nil
}

// HasRoom reports whether path has at least the given number of bytes free. It also returns true if
// the free space cannot be determined.
func HasRoom(path string, bytes uint64) bool {
	_, isFull := errors.AsType[*SpaceError](checkSpace(path, storeUse, bytes))
	return !isFull
}

// checkDirs checks the free space in both directories that a run writes to.
func (r *run) checkDirs(bytes uint64) error {
	return errors.Join(checkSpace(r.config.Root, storeUse, bytes), checkSpace(os.TempDir(), scratchUse, bytes))
}

// ErrStandstill indicates that the test process was paused or descheduled for so long that the run
// is invalid.
var ErrStandstill = errors.New("the test process stalled")

// checkStall returns ErrStandstill if the time since the watchdog's last tick exceeds maxStall.
func checkStall(since time.Duration) error {
	if since <= maxStall {
		return nil
	}
	return fmt.Errorf("%w for %v", ErrStandstill, since.Round(time.Millisecond))
}

// startWatchdog aborts the run if disk space runs low, the history cannot be written, or the test
// process stalls. The returned function stops the watchdog.
func (r *run) startWatchdog(abort context.CancelCauseFunc) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(spaceInterval)
		defer t.Stop()
		for lastTick := time.Now(); ; lastTick = time.Now() {
			select {
			case <-quit:
				return
			case <-r.rec.Failed():
				abort(r.rec.Err())
				return
			case <-t.C:
			}
			if err := errors.Join(checkStall(time.Since(lastTick)), r.checkDirs(spaceFloor)); err != nil {
				abort(err)
				return
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}

// spaceError returns the SpaceError that explains errs, or nil if there is none.
func (r *run) spaceError(errs ...error) *SpaceError {
	err := errors.Join(errs...)
	var space *SpaceError
	if errors.As(err, &space) || (err != nil && errors.As(r.checkDirs(spaceFloor), &space)) {
		return space
	}
	return fullDisk(err, r.config.Root)
}

// fullDisk converts ENOSPC or EDQUOT into a SpaceError, and returns nil for other errors. store is
// the directory for runs.
func fullDisk(err error, store string) *SpaceError {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return nil
	}
	space := &SpaceError{store, storeUse, err}
	if at, ok := errors.AsType[*fs.PathError](err); ok {
		if in, err := filepath.Rel(os.TempDir(), at.Path); err == nil && filepath.IsLocal(in) {
			space.Path, space.Use = os.TempDir(), scratchUse
		}
	}
	return space
}
