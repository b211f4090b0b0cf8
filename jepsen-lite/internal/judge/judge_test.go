package judge

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

// writeRun creates a run directory with a valid history and logs. change may modify them first.
func writeRun(t *testing.T, change func(w *checktest.World, logs map[string][]replay.Entry)) rundir.Dir {
	t.Helper()
	d, err := rundir.Create(t.TempDir(), "checktest", 5, time.Unix(0, 0))
	must.Succeed(t, err)
	w := checktest.Make(checktest.Config{Seed: 5, Ops: 400, Kills: 1})
	n := len(w.Log)
	uncommitted := append(slices.Clone(w.Log), replay.Entry{Index: uint64(n + 1), Term: 2, Command: []byte("never")})
	logs := map[string][]replay.Entry{"s1": w.Log, "s2": uncommitted, "s3": w.Log}
	change(w, logs)
	var b []byte
	for i := range w.Events {
		if b, err = history.Append(b, &w.Events[i]); err != nil {
			t.Fatal(err)
		}
	}
	must.Succeed(t, rundir.WriteFile(d.History(), b))
	for name, log := range logs {
		path, err := d.Server(name)
		must.Succeed(t, err)
		f, err := os.Create(filepath.Join(path, "log.jsonl"))
		must.Succeed(t, err)
		must.Succeed(t, replay.Write(f, log))
		must.Succeed(t, f.Close())
	}
	return d
}

func result(t *testing.T, r *check.Results, name string) check.Result {
	t.Helper()
	i := slices.IndexFunc(r.Checkers, func(x check.Result) bool { return x.Checker == name })
	if i < 0 {
		t.Fatalf("no checker %s", name)
	}
	return r.Checkers[i]
}

func TestDir_WritesResultsAndReport(t *testing.T) {
	d := writeRun(t, func(*checktest.World, map[string][]replay.Entry) {})
	j, err := Dir(d, check.Options{})
	if err != nil || !j.Results.Passed || result(t, j.Results, "log").Valid != check.True {
		t.Fatalf("got %+v, %v; want a pass with a valid log", j, err)
	}
	b, err := os.ReadFile(d.Results())
	must.Succeed(t, err)
	var r check.Results
	if err := json.Unmarshal(b, &r); err != nil || !r.Passed || r.Valid != check.True || len(r.Checkers) != len(check.Names()) {
		t.Errorf("results = %s, %v; want a pass of all checkers", b, err)
	}
	if page, err := os.ReadFile(d.Report()); err != nil || !strings.Contains(string(page), "All checks passed") {
		t.Errorf("the report does not show a pass (error: %v)", err)
	}
	if _, err := os.Stat(d.Order(1)); err == nil {
		t.Error("a valid run has a visualization, want none")
	}
}

// A linearizability violation gets a visualization, and the report links to it.
func TestDir_VisualizesNonLinearizable(t *testing.T) {
	d := writeRun(t, func(w *checktest.World, _ map[string][]replay.Entry) {
		identities, first := map[uint64]string{}, map[string]*history.Answer{}
		for i := range w.Events {
			e := &w.Events[i]
			if e.Invoke != nil {
				identities[e.Invoke.Op] = e.Invoke.Identity
			}
			if e.OK == nil || e.OK.Phase != history.Settled {
				continue
			}
			id := identities[e.OK.Op]
			old := first[id]
			if old == nil {
				first[id] = e.OK
			} else if old.Epoch < e.OK.Epoch && !e.OK.Created && i > len(w.Events)/2 {
				e.OK.Epoch = old.Epoch
				return
			}
		}
		t.Fatal("the history has no operation to corrupt")
	})
	j, err := Dir(d, check.Options{})
	if err != nil || j.Results.Passed || result(t, j.Results, "linearizable").Valid != check.False {
		t.Fatalf("got %+v, %v; want a linearizability violation", j.Results, err)
	}
	search, err := os.ReadFile(d.Order(1))
	if err != nil || len(search) < 1000 || !strings.Contains(string(search), "epoch") {
		t.Errorf("the visualization has %d bytes, %v; want at least 1000", len(search), err)
	}
	if page, err := os.ReadFile(d.Report()); err != nil || !strings.Contains(string(page), `href="order-1.html"`) {
		t.Errorf("the report does not link to the visualization (error: %v)", err)
	}
}

func TestPath_ComparesServerLogs(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(w *checktest.World, logs map[string][]replay.Entry)
		want   check.Valid
	}{
		{"one differs", func(w *checktest.World, logs map[string][]replay.Entry) {
			logs["s3"] = slices.Clone(logs["s3"])
			logs["s3"][40].Term = 7
		}, check.False},
		{"one cannot be replayed", func(w *checktest.World, logs map[string][]replay.Entry) {
			for name := range logs {
				logs[name] = slices.Clone(logs[name])
				logs[name][40].Command = []byte("nonsense")
			}
		}, check.False},
		{"all begin late", func(w *checktest.World, logs map[string][]replay.Entry) {
			for name := range logs {
				logs[name] = logs[name][9:]
			}
		}, check.Idle},
		{"all end early", func(w *checktest.World, logs map[string][]replay.Entry) {
			for name := range logs {
				logs[name] = logs[name][:50]
			}
		}, check.Unknown},
		{"one has overwritten entries", func(w *checktest.World, logs map[string][]replay.Entry) {
			// s3 was partitioned after it had applied less than half of the log.
			for i := range w.Events {
				e := &w.Events[i]
				if e.Server != nil && e.Server.Name == "s3" {
					e.Server.Applied = min(e.Server.Applied, 40)
				}
				if e.Digest != nil && e.Digest.Server == "s3" && e.Digest.Index > 40 {
					e.Digest.Server = "s2"
				}
				if e.OK != nil && e.OK.Read != nil && e.OK.Read.Server == "s3" && e.OK.Read.Index > 40 {
					e.OK.Read.Server = "s2"
				}
			}
			logs["s3"] = slices.Clone(logs["s3"][:60])
			logs["s3"][50].Term, logs["s3"][50].Command = 9, []byte("given up")
		}, check.True},
		{"one begins late", func(w *checktest.World, logs map[string][]replay.Entry) { logs["s1"] = logs["s1"][9:] }, check.True},
		{"a removed server has compacted entries", func(_ *checktest.World, logs map[string][]replay.Entry) {
			logs["s1"], logs["s2"], logs["s3"] = logs["s1"][:60], logs["s2"][50:], logs["s3"][70:]
		}, check.True},
		{"all logs lack some middle entries", func(_ *checktest.World, logs map[string][]replay.Entry) {
			logs["s1"], logs["s2"], logs["s3"] = logs["s1"][:60], logs["s2"][61:], logs["s3"][70:]
		}, check.Idle},
		{"all are compacted unexpectedly", func(w *checktest.World, logs map[string][]replay.Entry) {
			w.Events[0].Run.Workload = append(w.Events[0].Run.Workload, check.WorkLog)
			for name := range logs {
				logs[name] = logs[name][9:]
			}
		}, check.Unknown},
		{"none were copied", func(w *checktest.World, logs map[string][]replay.Entry) { clear(logs) }, check.Idle},
	} {
		t.Run(tt.name, func(t *testing.T) {
			j, err := Path(writeRun(t, tt.change).Path(), check.Options{})
			must.Succeed(t, err)
			if x := result(t, j.Results, "log"); x.Valid != tt.want {
				t.Errorf("%s: %s, want %s", x.Valid, x.Why, tt.want)
			}
		})
	}
}

func TestPath_RejectsInvalidRun(t *testing.T) {
	if _, err := Path(t.TempDir(), check.Options{}); err == nil {
		t.Error("Path of an empty directory succeeded, want an error")
	}
	d := writeRun(t, func(*checktest.World, map[string][]replay.Entry) {})
	must.Succeed(t, os.WriteFile(d.Log("s1"), []byte("no log\n"), 0o644))
	if _, err := Path(d.Path(), check.Options{}); err == nil || !strings.Contains(err.Error(), "log.jsonl") {
		t.Errorf("corrupt log: got %v, want an error that names log.jsonl", err)
	}
	must.Succeed(t, os.WriteFile(d.History(), []byte("no history\n"), 0o644))
	if _, err := Path(d.Path(), check.Options{}); err == nil || !strings.Contains(err.Error(), "line 1") {
		t.Errorf("corrupt history: got %v, want an error that names line 1", err)
	}
}

// In a run that retains its logs, each server's disk must have every entry that the server applied.
func TestPath_DiskLacksAppliedEntries(t *testing.T) {
	for _, tt := range []struct {
		name string
		log  func(whole []replay.Entry) []replay.Entry
	}{
		{"cut off", func(whole []replay.Entry) []replay.Entry { return whole[:len(whole)-7] }},
		{"empty", func([]replay.Entry) []replay.Entry { return nil }},
	} {
		d := writeRun(t, func(w *checktest.World, logs map[string][]replay.Entry) {
			w.Events[0].Run.Workload = append(w.Events[0].Run.Workload, check.WorkLog)
			logs["s3"] = tt.log(logs["s3"])
		})
		j, err := Path(d.Path(), check.Options{})
		must.Succeed(t, err)
		if x := result(t, j.Results, "log"); x.Valid != check.False || !strings.Contains(x.Why, "s3 had applied index") {
			t.Errorf("%s: log = %s (%s), want a violation by s3", tt.name, x.Valid, x.Why)
		}
	}
}
