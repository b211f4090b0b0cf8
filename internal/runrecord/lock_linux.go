package runrecord

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file uses raw descriptors, because the garbage collector closes an os.File, and with it the
// lock.

// writeTime is how long a record may be empty without a warning.
const writeTime = time.Second

// flock is a variable so that tests can act between the steps of a holder or a reader.
var flock = unix.Flock

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

func checkDir(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := checkFileSystem(fd); err != nil {
		return err
	}
	if err := unix.Access(path, unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("must be writable: %w", err)
	}
	return nil
}

// checkFileSystem accepts only file systems whose locks this kernel keeps. A file server can drop
// the lock of a process that runs.
func checkFileSystem(fd int) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err != nil {
		return err
	}
	switch uint32(fs.Type) {
	case unix.TMPFS_MAGIC, unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return nil
	}
	return fmt.Errorf("must be on tmpfs, ext4, XFS or Btrfs, not on a file system of type %#x", uint32(fs.Type))
}

// hold creates a locked record at path (T2).
func hold(path, boot string, r Record) (withdraw func(), err error) {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	withdraw = func() {
		_ = unix.Unlink(path)
		if unix.Ftruncate(fd, 0) == nil { // a reader may have the file open
			_ = unix.Close(fd)
		}
	}
	err = flock(fd, unix.LOCK_EX|unix.LOCK_NB) // no reader locks an empty file
	if err == nil {
		err = write(fd, boot, r)
	}
	if err != nil {
		withdraw()
		return nil, err
	}
	return withdraw, nil
}

func write(fd int, boot string, r Record) error {
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return err
	}
	data := content{r, origin{boot, uint64(stat.Dev), stat.Ino}}.encode()
	n, err := unix.Pwrite(fd, data, 0)
	if err == nil && n < len(data) {
		return io.ErrShortWrite
	}
	return err
}

// proveDead returns the record at path if its process has exited (T3).
func proveDead(path, boot string) (Record, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return Record{}, err
	}
	defer func() { _ = unix.Close(fd) }()
	if _, err := readOriginal(fd, boot); err != nil {
		return Record{}, err
	}
	switch err := flock(fd, unix.LOCK_SH|unix.LOCK_NB); {
	case errors.Is(err, unix.EWOULDBLOCK):
		return Record{}, errInUse
	case err != nil:
		return Record{}, err
	}
	return readOriginal(fd, boot) // again, because the holder may have withdrawn it
}

// readOriginal returns the record in a file, if this user wrote it to that file during this boot.
func readOriginal(fd int, boot string) (Record, error) {
	var stat unix.Stat_t
	switch err := unix.Fstat(fd, &stat); {
	case err != nil:
		return Record{}, err
	case stat.Mode&unix.S_IFMT != unix.S_IFREG:
		return Record{}, errors.New("it is not a regular file")
	case stat.Uid != uint32(os.Geteuid()):
		return Record{}, fmt.Errorf("it belongs to user %d, but this process runs as user %d", stat.Uid, os.Geteuid())
	}
	data := make([]byte, recordBytesMax+1)
	n, err := unix.Pread(fd, data, 0)
	if err != nil {
		return Record{}, err
	}
	isChanging := stat.Size > 0 || time.Since(time.Unix(stat.Mtim.Unix())) < writeTime
	if n == 0 && isChanging {
		return Record{}, errInUse
	}
	c, err := decode(data[:n])
	switch {
	case err != nil:
		return Record{}, err
	case c.Boot != boot:
		return Record{}, errors.New("it was written before a reboot, or on another machine")
	case c.Device != uint64(stat.Dev) || c.Inode != stat.Ino:
		return Record{}, errors.New("it is a copy")
	}
	return c.Record, checkFileSystem(fd)
}
