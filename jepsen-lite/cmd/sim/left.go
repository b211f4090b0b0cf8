package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/check"
	"github.com/berth/berth/jepsen-lite/judge"
	"github.com/berth/berth/jepsen-lite/rundir"
	"github.com/berth/berth/jepsen-lite/sim"
)

// leave makes a folder of a seed that failed, as every other run leaves one, and returns the line that says where it is. files is where its process ran,
// and out is what that printed. One that did not come to its end has no history, and no folder.
func (r *runs) leave(seed uint64, files, out string) string {
	left, err := filepath.Glob(filepath.Join(files, "*", sim.HistoryFile(seed)))
	if err != nil || len(left) == 0 {
		return ""
	}
	d, err := r.folder(seed, left[0], out)
	if err != nil {
		return fmt.Sprintf("seed %d leaves no folder: %v\n", seed, err)
	}
	return fmt.Sprintf("seed %d: look at %s\n", seed, d.Report())
}

func (r *runs) folder(seed uint64, history, out string) (d rundir.Dir, err error) {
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

// copyLogs copies the logs of servers into a folder. The path of each is prefix and the server's name.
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
