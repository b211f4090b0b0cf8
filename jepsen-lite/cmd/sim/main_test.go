package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/jepsen-lite/internal/sim"
)

// A seed that is killed or runs out of space has not failed. It is not shrunk, and the error names
// the missing resource.
func TestRunAll_MissingResource(t *testing.T) {
	for name, c := range map[string]struct {
		does string
		want error
		runs int // two, or more if seeds are shrunk
	}{
		"killed":            {"kill -KILL $$", errCannotRun, 2},
		"no space":          {"echo 'start s1: write LOCK: no space left on device'; exit 1", errCannotRun, 2},
		"no memory":         {"echo 'fatal error: out of memory'; exit 2", errCannotRun, 2},
		"no directory":      {"echo 'sim: no seed can be run here'; exit 3", errCannotRun, 2},
		"directory removed": {`test -e "$TMPDIR" && rm -r "$(dirname "$TMPDIR")"; echo FAIL; exit 1`, errCannotRun, 1},
		"no seed ran":       {"echo 'testing: warning: no tests to run'", errCannotRun, 2},
		"seed failed":       {"echo FAIL; exit 1", errFailed, 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TMPDIR", t.TempDir())
			ran := filepath.Join(t.TempDir(), "ran")
			r := &seedRunner{build: func(_ context.Context, _, output string) error {
				return os.WriteFile(output, fmt.Appendf(nil, "#!/bin/sh\necho >> %s\n%s\n", ran, c.does), 0o700)
			}}
			err := r.runAll(t.Context(), 1, 2, 1)
			if !errors.Is(err, c.want) || errors.Is(err, errFailed) != (c.want == errFailed) {
				t.Errorf("runAll = %v, want %v", err, c.want)
			}
			if b, err := os.ReadFile(ran); err != nil || len(b) != c.runs {
				t.Errorf("%d runs, want %d (%v)", len(b), c.runs, err)
			}
		})
	}
}

// A failing seed leaves one run directory, not one for each shrinking attempt.
func TestRunAll_SavesFailingSeedOnce(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	golden, err := filepath.Abs(filepath.Join("..", "..", "internal", "history", "testdata", fmt.Sprintf("history-%d.jsonl", history.Format)))
	if err != nil {
		t.Fatal(err)
	}
	var entries bytes.Buffer
	log := filepath.Join(t.TempDir(), "log")
	if err := errors.Join(replay.Write(&entries, []replay.Entry{{Index: 1, Term: 1}}), os.WriteFile(log, entries.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	r := &seedRunner{store: t.TempDir(), build: func(_ context.Context, _, output string) error {
		return os.WriteFile(output, fmt.Appendf(nil, "#!/bin/sh\nmkdir $TMPDIR/sim-1 && cp %s $TMPDIR/sim-1/seed-7.jsonl\ncp %s $TMPDIR/sim-1/%s\necho no promise is kept\nexit 1\n", golden, log, sim.LogFile(7, "s2")), 0o700)
	}}
	if err := r.runAll(t.Context(), 7, 1, 1); !errors.Is(err, errFailed) {
		t.Errorf("runAll = %v, want errFailed", err)
	}
	dirs, err := filepath.Glob(filepath.Join(r.store, "sim", "*-seed7"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("run directories = %v, %v; want one", dirs, err)
	}
	for _, name := range []string{"history.jsonl", "results.json", "report.html", "output.txt", "servers/s2/log.jsonl"} {
		if fi, err := os.Stat(filepath.Join(dirs[0], name)); err != nil || fi.Size() == 0 {
			t.Errorf("Stat(%s) = %v, %v; want a file with content", name, fi, err)
		}
	}
}

func TestRunAll_StopsAtTimeBudget(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ran := filepath.Join(t.TempDir(), "ran")
	r := &seedRunner{timeBudget: 1, build: func(_ context.Context, _, output string) error {
		return os.WriteFile(output, fmt.Appendf(nil, "#!/bin/sh\necho >> %s\necho seed 1: 1s of 3 servers in 1s, 0 faults, 1 operations\n", ran), 0o700)
	}}
	if err := r.runAll(t.Context(), 1, 5, 1); err != nil {
		t.Error(err)
	}
	if b, err := os.ReadFile(ran); err != nil || len(b) != 1 {
		t.Errorf("%d runs, want the first one (%v)", len(b), err)
	}
}

// An interrupted run stops promptly and removes the seeds' files.
func TestRunAll_InterruptCleansUp(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	started := filepath.Join(t.TempDir(), "begun")
	ctx, cancel := context.WithCancel(t.Context())
	r := &seedRunner{build: func(_ context.Context, _, output string) error {
		script := fmt.Sprintf("#!/bin/sh\nmkdir $TMPDIR/sim-$$ && touch %s && exec sleep 60\n", started)
		return os.WriteFile(output, []byte(script), 0o700)
	}}
	go func() {
		defer cancel()
		for range 1000 {
			if _, err := os.Stat(started); err == nil {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		t.Error("timed out waiting for a seed to start")
	}()
	begin := time.Now()
	if err := r.runAll(ctx, 1, 4, 2); !errors.Is(err, context.Canceled) {
		t.Errorf("runAll = %v, want context.Canceled", err)
	}
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("runAll took %v, want at most 30s", took)
	}
	for _, in := range []string{dir, scratch.InMemory()} {
		if left, err := filepath.Glob(filepath.Join(in, fmt.Sprintf("berth-sim-%d-*", os.Getpid()))); err != nil || left != nil {
			t.Errorf("leftover files = %v, %v; want none", left, err)
		}
	}
}
