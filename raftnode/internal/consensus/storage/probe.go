package storage

import (
	"errors"
	"os"
)

// Probe makes one synced write, so that the caller can time the disk. It has a file of its own, which
// nothing reads, so that no other write waits for it. Like any other write, it stops the server if it
// stalls or fails, except for a shortage.
func (s *Stores) Probe() error {
	return s.Vote.guard.writeTolerating(IsShortage, "probe disk", func() error {
		f, err := os.OpenFile(s.probePath, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		if _, err = f.WriteAt([]byte{0}, 0); err == nil {
			err = dataFile{f}.Sync()
		}
		return errors.Join(err, f.Close())
	})
}
