package runner

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// activityTracker follows the histories of all processes after the faults. It finds the activity that
// the checker "progress" requires and that [run.missingProgress] cannot see, so that a run need not
// wait for it longer than it takes.
type activityTracker struct {
	since   int64 // earlier events do not count
	files   []*historyTail
	missing map[activity]bool
}

// activity is one of: any work of a process, a watch message from a server, or a successful operation.
type activity struct {
	process, watched string
	op               history.F
}

// historyTail is the unread part of one process's history file.
type historyTail struct {
	process, path string
	offset        int64
	invoked       map[uint64]history.F
}

// trackActivity returns a tracker that starts now. Every process must be running.
func (r *run) trackActivity() (*activityTracker, error) {
	t := &activityTracker{since: history.Clock(r.start)(), missing: map[activity]bool{{op: history.Export}: true}}
	for _, name := range r.header().Servers { // only the initial servers have a watcher
		if slices.Contains(r.Servers(), name) {
			t.missing[activity{watched: name}] = true
		}
	}
	for _, w := range r.nonServers() {
		t.missing[activity{process: w.Name}] = true
	}
	if len(r.lockers) > 0 {
		for _, op := range []history.F{history.Acquire, history.Release, history.Break} {
			t.missing[activity{op: op}] = true
		}
	}
	paths, err := r.dir.Glob("members/*/history-*.jsonl")
	for _, path := range append(paths, r.ownHistory()) {
		err = errors.Join(err, t.follow(path))
	}
	return t, err
}

// follow adds a history file, from its current end. Its directory has the name of its process.
func (t *activityTracker) follow(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	t.files = append(t.files, &historyTail{filepath.Base(filepath.Dir(path)), path, info.Size(), map[uint64]history.F{}})
	return nil
}

// complete reads the new events, and reports whether no activity is missing.
func (t *activityTracker) complete() bool {
	for _, tail := range t.files {
		f, err := os.Open(tail.path)
		if err != nil {
			return false // merge reports this error and the next
		}
		unread := io.NewSectionReader(f, tail.offset, math.MaxInt64)
		_ = scanEvents(unread, []string{"invoke", "ok", "hold", "watch"}, func(e *history.Event) error {
			t.observe(tail, e)
			return nil
		})
		n, _ := unread.Seek(0, io.SeekCurrent)
		tail.offset += n
		_ = f.Close()
	}
	return len(t.missing) == 0
}

func (t *activityTracker) observe(tail *historyTail, e *history.Event) {
	switch {
	case e.At < t.since:
	case e.Invoke != nil:
		tail.invoked[e.Invoke.Op] = e.Invoke.F
	case e.OK != nil && tail.invoked[e.OK.Op] != "":
		delete(t.missing, activity{op: tail.invoked[e.OK.Op]})
		delete(t.missing, activity{process: tail.process})
	case e.Hold != nil && e.Hold.To >= t.since:
		delete(t.missing, activity{process: tail.process})
	case e.Watch != nil && e.Watch.What == history.WatchMark:
		delete(t.missing, activity{watched: e.Watch.Server})
	}
}
