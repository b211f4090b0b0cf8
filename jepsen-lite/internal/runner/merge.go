package runner

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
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

// writeSchedule copies the fault events of the history into a separate file, and counts them.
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
	err = scanEvents(in, []string{"fault"}, func(e *history.Event) error {
		if e.Fault.Ends && !e.Fault.Undone {
			r.report.Injected++
		}
		return json.NewEncoder(out).Encode(e)
	})
	return errors.Join(err, out.Flush(), f.Close())
}

// scanEvents calls f with the events of the given types in a part of a history that this run wrote. It
// skips the other lines without decoding them, and an incomplete line at either end.
func scanEvents(r io.Reader, types []string, f func(*history.Event) error) error {
	for lines := bufio.NewReader(r); ; {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		parts := bytes.SplitN(line, []byte(`"`), 5) // {"at":51,"invoke":…
		if len(parts) < 5 || !bytes.HasPrefix(line, []byte(`{"at":`)) || !slices.Contains(types, string(parts[3])) {
			continue
		}
		var e history.Event
		if err := json.Unmarshal(line, &e); err != nil {
			return err
		}
		if err := f(&e); err != nil {
			return err
		}
	}
}
