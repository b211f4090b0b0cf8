package runner

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestActivityTracker(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history-1.jsonl")
	tracker := &activityTracker{since: 10, missing: map[activity]bool{{op: history.Export}: true, {watched: "s1"}: true}}
	tracker.files = []*historyTail{{path: path, invoked: map[uint64]history.F{}}}
	events := []history.Event{
		{At: 9, Invoke: &history.Call{Op: 1, Client: "c", F: history.Export, Server: "s1"}},
		{At: 11, Watch: &history.Watch{Stream: 1, What: history.WatchMark, Server: "s1", Index: 1}},
		{At: 12, OK: &history.Answer{Op: 1}}, // it began too early
		{At: 13, Invoke: &history.Call{Op: 2, Client: "c", F: history.Export, Server: "s1"}},
		{At: 14, OK: &history.Answer{Op: 2}},
	}
	var text []byte
	for i, e := range events {
		var err error
		if text, err = history.Append(text, &e); err == nil {
			err = os.WriteFile(path, text, 0o600)
		}
		if got, want := tracker.complete(), i == len(events)-1; err != nil || got != want {
			t.Errorf("after event %d: complete() = %t with error %v, want %t", i, got, err, want)
		}
	}
}
