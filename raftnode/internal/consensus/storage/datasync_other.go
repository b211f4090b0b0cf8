//go:build !linux

package storage

import "os"

// dataFile is a plain file on systems other than Linux.
type dataFile struct{ *os.File }

// syncFileSystem does nothing: only Linux can sync a single file system.
func syncFileSystem(string) error { return nil }
