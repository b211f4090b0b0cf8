package storage

import (
	"os"

	"golang.org/x/sys/unix"
)

// dataFile is a file whose Sync leaves out what only says when it was written.
type dataFile struct{ *os.File }

// Sync makes what was written durable.
func (f dataFile) Sync() error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// syncFileSystem makes everything durable on the file system that holds path, if that is possible.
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
