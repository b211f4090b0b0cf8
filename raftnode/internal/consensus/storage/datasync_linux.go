package storage

import (
	"os"

	"golang.org/x/sys/unix"
)

// dataFile is a file whose Sync uses fdatasync, which skips metadata such as the modification time.
type dataFile struct{ *os.File }

// Sync makes the written data durable.
func (f dataFile) Sync() error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// syncFileSystem syncs the whole file system that contains path, if that is supported.
func syncFileSystem(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := unix.Syncfs(int(f.Fd())); !syncUnsupported(err) {
		return os.NewSyscallError("syncfs", err)
	}
	return nil
}
