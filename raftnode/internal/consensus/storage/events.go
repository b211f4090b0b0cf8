package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

const eventsFile = "events"

// LoadEvents returns what [Dir.SaveEvents] wrote, or nil if the file does not exist. A file of more
// than bytesMax bytes is an error.
func (d *Dir) LoadEvents(bytesMax int64) ([]byte, error) {
	path := d.file(eventsFile)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // reading a pipe would block the start
		return nil, fmt.Errorf("%s is not a regular file", path)
	case info.Size() > bytesMax:
		return nil, fmt.Errorf("%s has %d bytes, but at most %d are allowed", path, info.Size(), bytesMax)
	}
	return os.ReadFile(path)
}

// SaveEvents replaces the file of past events with what write produces. Unlike a failed write of the
// log, a failure does not stop the server.
func (d *Dir) SaveEvents(write func(io.Writer) error) error {
	err := d.streamFile(eventsFile, write)
	if err != nil {
		_ = os.Remove(d.file(eventsFile + ".tmp")) // on a full disk, the snapshot needs the space
	}
	return err
}
