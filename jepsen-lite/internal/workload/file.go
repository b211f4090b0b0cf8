package workload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// startsMax limits the number of history files, and so the number of starts, of one process.
const startsMax = 1000

// File is the history of a process from one start to its exit.
type File struct {
	*history.Recorder
	// Life counts the starts of the process. It is 1 for the first.
	Life int
	file *os.File
}

// NewFile creates the next history file in dir: history-1.jsonl, history-2.jsonl and so on, one for
// each start of the process. start is the value of [history.Now] at the start of the run. The
// caller must close the file.
func NewFile(dir, name string, start int64) (*File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	for life := 1; life <= startsMax; life++ {
		path := filepath.Join(dir, fmt.Sprintf("history-%d.jsonl", life))
		f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o600)
		if errors.Is(err, os.ErrExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		r := history.NewRecorder(f, history.Clock(start))
		r.Record(history.Event{Run: &history.Run{Format: history.Format, Scenario: name}})
		return &File{r, life, f}, nil
	}
	return nil, fmt.Errorf("create history file: %s has reached the limit of %d starts", name, startsMax)
}

// Close records the end event and flushes the file. A history without an end event was truncated.
func (f *File) Close() error {
	f.Record(history.Event{End: &history.End{}})
	return errors.Join(f.Recorder.Close(), f.file.Close())
}

// Whole reports whether the newest history file in dir has an end event, as it must unless its
// process was killed. It returns true if there is no file yet.
func Whole(dir string) (bool, error) {
	for life := startsMax; life > 0; life-- {
		f, err := os.Open(filepath.Join(dir, fmt.Sprintf("history-%d.jsonl", life)))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		h, err := history.Load(f, history.Limits{})
		if err := errors.Join(err, f.Close()); err != nil {
			return false, err
		}
		return h.End != nil, nil
	}
	return true, nil
}
