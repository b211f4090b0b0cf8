package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
	"github.com/berth/berth/jepsen-lite/internal/sim"
)

// saveFailure creates a run directory for a failed seed, and returns a line that names its report.
// files is the seed's working directory and out is its output. A seed that did not finish has no
// history, and gets no directory.
func (r *seedRunner) saveFailure(seed uint64, files, out string) string {
	left, err := filepath.Glob(filepath.Join(files, "*", sim.HistoryFile(seed)))
	if err != nil || len(left) == 0 {
		return ""
	}
	d, err := r.writeRunDir(seed, left[0], out)
	if err != nil {
		return fmt.Sprintf("seed %d: cannot create its run directory: %v\n", seed, err)
	}
	return fmt.Sprintf("seed %d: see %s\n", seed, d.Report())
}

func (r *seedRunner) writeRunDir(seed uint64, history, out string) (d rundir.Dir, err error) {
	b, err := os.ReadFile(history)
	if err != nil {
		return d, err
	}
	if d, err = rundir.Create(r.store, "sim", seed, time.Now()); err != nil {
		return d, err
	}
	if err = rundir.WriteFile(d.History(), b); err == nil {
		err = rundir.WriteFile(d.Output(), []byte(out))
	}
	if err == nil {
		err = copyLogs(filepath.Join(filepath.Dir(history), sim.LogFile(seed, "")), d)
	}
	if err == nil {
		_, err = judge.Dir(d, check.Options{})
	}
	return d, err
}

// copyLogs copies the servers' logs into d. The path of each log is prefix plus the server's name.
func copyLogs(prefix string, d rundir.Dir) error {
	paths, err := filepath.Glob(prefix + "*")
	if err != nil {
		return err
	}
	for _, path := range paths {
		server := strings.TrimPrefix(path, prefix)
		b, err := os.ReadFile(path)
		if err == nil {
			_, err = d.Server(server)
		}
		if err == nil {
			err = rundir.WriteFile(d.Log(server), b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
