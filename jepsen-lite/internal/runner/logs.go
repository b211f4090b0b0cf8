package runner

import (
	"errors"
	"fmt"
	"os"

	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// copyLogs copies the Raft logs of the stopped servers into the run directory. It includes removed
// servers, which may hold entries that the others have compacted, but ignores their errors because
// their disks may be corrupt.
func (k *cluster) copyLogs() error {
	var errs []error
	for _, s := range k.currentServers() {
		errs = append(errs, k.copyLog(s))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.mu.removed {
		_ = k.copyLog(s)
	}
	return errors.Join(errs...)
}

// copyLog copies the Raft log of a stopped server.
func (k *cluster) copyLog(s *server) error {
	entries, err := replay.FromDataDir(s.data)
	if err == nil {
		err = writeLog(k.dir.Log(s.Name), entries)
	}
	if err != nil {
		return fmt.Errorf("copy the log of %s: %w", s.Name, err)
	}
	return nil
}

func writeLog(path string, entries []replay.Entry) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(replay.Write(f, entries), f.Close())
}
