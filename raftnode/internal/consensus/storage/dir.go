package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	lockFile      = "LOCK"
	identityFile  = "server.json"
	addressesFile = "addresses.json"
	logFile       = "log.db"
	journalFile   = "log.journal"
	voteFile      = "vote.db"
	probeFile     = "probe"
	snapshotsDir  = "snapshots"
)

// Dir is a data directory that this process has locked.
type Dir struct {
	path string
	lock *os.File

	onRead func(bytes int) // reports progress while OpenStores reads a snapshot; may be nil
}

// OpenDir creates the directory if necessary and locks it. It returns [ErrInUse] if another process
// holds the lock for two more seconds. The wait covers a killed process, which keeps its lock until
// its last write has finished.
func OpenDir(path string) (*Dir, error) {
	path = filepath.Clean(path) // as filepath.Join does for the files in it
	if err := makeDir(path, syncPath); err != nil {
		return nil, fmt.Errorf("make data directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if err := flock(lock); err != nil {
		holder := describeHolder(lock)
		_ = lock.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w%s", path, ErrInUse, holder)
		}
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	d := &Dir{path: path, lock: lock}
	if err := d.writePID(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

const (
	lockTimeout = 2 * time.Second
	lockRetry   = 20 * time.Millisecond
)

// flock locks a file, retrying for up to lockTimeout.
func flock(f *os.File) error {
	for begin := time.Now(); ; time.Sleep(lockRetry) {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil || !errors.Is(err, unix.EWOULDBLOCK) || time.Since(begin) >= lockTimeout {
			return err
		}
	}
}

// makeDir creates a directory and its missing parents, and calls sync for the parent of each: a
// power loss could otherwise take the directory and everything in it. It also syncs the parent of
// an existing directory, because the process that created it may have been killed before the sync.
func makeDir(path string, sync func(path string) error) error {
	_, err := os.Stat(path)
	missing := errors.Is(err, fs.ErrNotExist)
	if parent := filepath.Dir(filepath.Clean(path)); missing && parent != path {
		if err := makeDir(parent, sync); err != nil {
			return err
		}
		if err = os.Mkdir(path, 0o700); errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	// Not filepath.Dir, which is wrong for "." and for a symbolic link.
	if err := sync(path + "/.."); !syncUnsupported(err) {
		return err
	}
	if missing {
		return syncFileSystem(path)
	}
	return nil
}

// syncUnsupported reports whether a sync failed because the directory is unlistable or read-only,
// or because its file system cannot sync directories, like squashfs. A failing disk is none of
// these.
func syncUnsupported(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EROFS)
}

// describeHolder returns an error suffix that names the process that holds the lock, or "".
func describeHolder(lock *os.File) string {
	b := make([]byte, 32)
	n, _ := lock.ReadAt(b, 0)
	if pid := strings.TrimSpace(string(b[:n])); pid != "" {
		return " by process " + pid
	}
	return ""
}

func (d *Dir) writePID() error {
	if err := d.lock.Truncate(0); err != nil {
		return fmt.Errorf("write to data directory: %w", err)
	}
	if _, err := d.lock.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0); err != nil {
		return fmt.Errorf("write to data directory: %w", err)
	}
	return nil
}

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

// Close unlocks the directory.
func (d *Dir) Close() error { return d.lock.Close() }

// sync makes the directory's entries durable.
func (d *Dir) sync() error { return syncPath(d.path) }

// syncPath syncs a file or a directory.
func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	err = f.Sync()
	return errors.Join(err, f.Close())
}

// writeFile replaces a file atomically and durably. A crash leaves either the old or the new
// contents.
func (d *Dir) writeFile(name string, contents []byte) error {
	return d.streamFile(name, func(w io.Writer) error {
		_, err := w.Write(contents)
		return err
	})
}

// streamFile is like writeFile, for the contents that write produces.
func (d *Dir) streamFile(name string, write func(io.Writer) error) error {
	tmp := d.file(name + ".tmp")
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if err := os.Rename(tmp, d.file(name)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return d.sync()
}

// size returns a file's size, or -1 if it does not exist.
func (d *Dir) size(name string) (int64, error) {
	fi, err := os.Stat(d.file(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return -1, nil
	case err != nil:
		return 0, fmt.Errorf("inspect data directory: %w", err)
	}
	return fi.Size(), nil
}
