// Package judge checks the directory of a fault test run. It loads the history and the logs, runs
// the checkers, and writes the results, the HTML report and a visualization of each linearizability
// violation. Every run ends with this step, and `berth check` repeats it on an old run with the
// current checkers.
//
// A run directory may contain the logs copied from its servers (see [rundir.Dir.Log]). Any two logs
// must agree up to the index that both servers had applied. If the logs together cover every entry,
// they are replayed. Logs that disagree, or that the state machine rejects, are a violation that
// the "log" checker reports.
package judge

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/jepsen-lite/internal/report"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

// Judged is a history with its check results.
type Judged struct {
	History *history.History
	Results *check.Results
}

// Path checks a history file, or a run directory including its logs. It writes nothing. It returns
// the errors of [history.Open], [rundir.Open] and [replay.Read].
func Path(path string, o check.Options) (*Judged, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !fi.IsDir() {
		h, err := history.Open(path)
		if err != nil {
			return nil, err
		}
		return &Judged{h, check.Run(h, o)}, nil
	}
	d, err := rundir.Open(path)
	if err != nil {
		return nil, err
	}
	h, err := history.Open(d.History())
	if err != nil {
		return nil, err
	}
	if o.Log == nil && o.LogErr == nil {
		logs, err := readLogs(d)
		if err != nil {
			return nil, err
		}
		o.Log, o.LogErr = Timeline(h, logs)
	}
	return &Judged{h, check.Run(h, o)}, nil
}

// Dir checks a run directory and writes the results into it, as [Judged.Write] does.
func Dir(d rundir.Dir, o check.Options) (*Judged, error) {
	j, err := Path(d.Path(), o)
	if err != nil {
		return nil, err
	}
	return j, j.Write(d)
}

// Write writes the results, the report and the visualizations of linearizability violations into
// the run directory.
func (j *Judged) Write(d rundir.Dir) error {
	orders := map[string]string{}
	for _, r := range j.Results.Checkers {
		if r.Valid != check.False || orders[r.Subject] != "" {
			continue
		}
		var b bytes.Buffer
		if ok, err := check.Visualize(j.History, r.Subject, &b); err != nil {
			return err
		} else if !ok {
			continue
		}
		path := d.Order(len(orders) + 1)
		if err := rundir.WriteFile(path, b.Bytes()); err != nil {
			return err
		}
		orders[r.Subject] = filepath.Base(path)
	}
	if err := rundir.WriteJSON(d.Results(), j.Results); err != nil {
		return err
	}
	return j.writePage(d.Report(), orders)
}

// WritePage writes only the HTML report, to path.
func (j *Judged) WritePage(path string) error { return j.writePage(path, nil) }

func (j *Judged) writePage(path string, orders map[string]string) error {
	var b bytes.Buffer
	if err := report.Write(&b, j.History, j.Results, report.Options{Orders: orders}); err != nil {
		return err
	}
	return rundir.WriteFile(path, b.Bytes())
}

// readLogs reads the logs in a run directory, keyed by server name.
func readLogs(d rundir.Dir) (map[string][]replay.Entry, error) {
	paths, err := d.Glob("servers/*/log.jsonl")
	if err != nil {
		return nil, err
	}
	logs := map[string][]replay.Entry{}
	for _, path := range paths {
		log, err := readLog(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		logs[filepath.Base(filepath.Dir(path))] = log
	}
	return logs, nil
}

func readLog(path string) ([]replay.Entry, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	log, err := replay.Read(f)
	return log, errors.Join(err, f.Close())
}

// Timeline replays the servers' logs up to the highest index that any server reported as applied.
// It returns nil if compaction has removed an entry from all logs.
//
// It returns an error if two logs disagree or replay fails. If the run has the workload
// [check.WorkLog], a missing entry or log is also an error.
func Timeline(h *history.History, logs map[string][]replay.Entry) (*replay.Timeline, error) {
	applied := appliedIndexes(h)
	names := slices.Sorted(maps.Keys(logs))
	for i, name := range names {
		for _, other := range names[:i] {
			// Entries that a server has not applied may be uncommitted.
			if err := replay.Agree(logs[other], logs[name], min(applied[other], applied[name])); err != nil {
				return nil, fmt.Errorf("%s and %s: %w", other, name, err)
			}
		}
	}
	kept := slices.Contains(h.Run.Workload, check.WorkLog)
	log, whole := mergeLogs(logs, applied)
	switch {
	case !whole && kept:
		return nil, fmt.Errorf("%w: no server's log has entry %d", replay.ErrBadLog, len(log)+1)
	case !whole:
		return nil, nil
	}
	t, err := replay.Replay(log, nil, uint64(len(log)))
	if err == nil && kept {
		err = checkLogsOnDisk(h, logs, applied)
	}
	return t, err
}

// mergeLogs assembles the committed log from the parts that the servers have. For example, a
// removed server may have the start and its replacement the rest. whole is false if there are no
// entries, or if there is a gap.
func mergeLogs(logs map[string][]replay.Entry, applied map[string]uint64) (log []replay.Entry, whole bool) {
	names := slices.SortedFunc(maps.Keys(logs), func(a, b string) int {
		return cmp.Or(cmp.Compare(firstIndex(logs[a]), firstIndex(logs[b])), cmp.Compare(a, b))
	})
	for _, name := range names {
		part, next := logs[name], uint64(len(log)+1)
		if len(part) == 0 {
			continue
		}
		whole = part[0].Index <= next
		if !whole {
			break
		}
		// Entries that a server has not applied may be uncommitted.
		if end := min(applied[name], part[len(part)-1].Index); end >= next {
			log = append(log, part[next-part[0].Index:end+1-part[0].Index]...)
		}
	}
	return log, whole
}

// firstIndex returns the index of the first entry, or zero if the log is empty.
func firstIndex(log []replay.Entry) uint64 {
	if len(log) == 0 {
		return 0
	}
	return log[0].Index
}

// checkLogsOnDisk verifies that each final server's log has every entry that the server had
// applied.
func checkLogsOnDisk(h *history.History, logs map[string][]replay.Entry, applied map[string]uint64) error {
	for _, name := range h.FinalServers() {
		log, copied := logs[name]
		last := uint64(0)
		if len(log) > 0 {
			last = log[len(log)-1].Index
		}
		switch {
		case !copied:
			return fmt.Errorf("%w: the log of %s is missing", replay.ErrBadLog, name)
		case last < applied[name]:
			return fmt.Errorf("%s had applied index %d, but its log ends at %d", name, applied[name], last)
		}
	}
	return nil
}

// appliedIndexes returns the highest log index that each server reported. Its log is committed up
// to there.
func appliedIndexes(h *history.History) map[string]uint64 {
	by := map[string]uint64{}
	note := func(server string, index uint64) { by[server] = max(by[server], index) }
	for i := range h.Ops {
		if r := h.Ops[i].Answer.Read; r != nil {
			note(r.Server, r.Index)
		}
	}
	for i := range h.Digests {
		note(h.Digests[i].V.Server, h.Digests[i].V.Index)
	}
	for i := range h.Servers {
		note(h.Servers[i].V.Name, h.Servers[i].V.Applied)
	}
	return by
}

// Damaged reports whether an error from [Path] means that a history or log is corrupt, as opposed
// to missing or unreadable.
func Damaged(err error) bool {
	_, ok := errors.AsType[*history.LineError](err)
	return ok || errors.Is(err, replay.ErrBadLog)
}
