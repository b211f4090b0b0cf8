package workload

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestWhole_NeedsEndInNewestFile(t *testing.T) {
	dir := t.TempDir()
	want := func(want bool) {
		t.Helper()
		if whole, err := Whole(dir); err != nil || whole != want {
			t.Errorf("whole: %t (%v), want %t", whole, err, want)
		}
	}
	want(true)
	life := func() *File {
		f, err := NewFile(dir, "m1", history.Now())
		must.Succeed(t, err)
		f.Record(history.Event{Hold: &history.Hold{Identity: "room/1", Member: "m1", Epoch: 3}})
		return f
	}
	must.Succeed(t, life().Close())
	want(true)
	second := life()
	must.Succeed(t, second.Recorder.Close()) // truncated between two lines
	want(false)
	path := filepath.Join(dir, "history-2.jsonl")
	b, err := os.ReadFile(path)
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(path, b[:len(b)-5], 0o600)) // truncated within a line
	want(false)
	must.Succeed(t, life().Close())
	want(true)
}
