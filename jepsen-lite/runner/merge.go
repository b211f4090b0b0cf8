package runner

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/berth/berth/jepsen-lite/history"
)

// merge combines the histories of all processes into the run's history, and writes the fault
// schedule.
func (r *run) merge() (err error) {
	others, err := r.dir.Glob("members/*/history-*.jsonl")
	if err != nil {
		return err
	}
	own, err := os.Open(r.ownHistory())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, own.Close()) }()
	var readers []io.Reader
	for _, path := range others {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() == 0 {
			continue // the process was killed before it wrote anything
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		readers = append(readers, f)
	}
	out, err := os.OpenFile(r.dir.History(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	if err := errors.Join(history.Merge(out, history.Limits{}, own, readers...), out.Close()); err != nil {
		return err
	}
	return r.writeSchedule()
}

// writeSchedule copies the fault events of the history into a separate file.
func (r *run) writeSchedule() error {
	in, err := os.Open(r.dir.History())
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	f, err := os.OpenFile(r.dir.Faults(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(f)
	lines := json.NewEncoder(out)
	_, err = history.Read(in, history.Limits{}, func(_ int, e *history.Event) error {
		if e.Fault == nil {
			return nil
		}
		return lines.Encode(e)
	})
	return errors.Join(err, out.Flush(), f.Close())
}
