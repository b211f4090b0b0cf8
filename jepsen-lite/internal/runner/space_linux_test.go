package runner

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// names lists the entries of the given directories, which need not exist.
func names(t *testing.T, dirs ...string) (all []string) {
	t.Helper()
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		list, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
		for _, e := range list {
			all = append(all, e.Name())
		}
	}
	return all
}

// A directory that cannot be created causes an UnavailableError.
func TestRun_CannotCreateDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(file, nil, 0o600))
	for _, path := range []string{file, filepath.Join(file, "below")} {
		for use, name := range map[string]func(*testing.T, *Config){
			storeUse: func(_ *testing.T, c *Config) { c.Root = path }, scratchUse: func(t *testing.T, _ *Config) { t.Setenv("TMPDIR", path) },
		} {
			t.Run(use, func(t *testing.T) {
				c := Config{Scenario: Scenarios()[0], Root: t.TempDir(), Binary: "berth"}
				name(t, &c)
				_, err := Run(t.Context(), c)
				if _, ok := errors.AsType[*UnavailableError](err); !ok || !strings.Contains(err.Error(), path) {
					t.Errorf("%s is %s: %v, want an UnavailableError that names it", use, path, err)
				}
				if c.Root != path && len(names(t, c.Root)) > 0 {
					t.Errorf("leftover files = %v, want none", names(t, c.Root))
				}
			})
		}
	}
}

// An incomplete history is an error if the process exited normally, but not if it was killed.
func TestCluster_IncompleteHistory(t *testing.T) {
	m := procs.OpenMachine()
	defer m.Close()
	for script, cut := range map[string]bool{"exit 0": true, "kill -9 $$": false} {
		dir := t.TempDir()
		p := &procs.Process{Config: procs.Config{Name: "m1", Args: []string{"/bin/sh", "-c", script}, Log: filepath.Join(dir, "stdout.log"), Site: m}}
		must.Succeed(t, p.Start())
		<-p.Done()
		f, err := workload.NewFile(dir, "m1", history.Now())
		must.Succeed(t, err)
		must.Succeed(t, f.Recorder.Close()) // without an end record
		k := &cluster{members: []*worker{{Process: p, kind: "member"}}}
		if err := k.checkHistoriesComplete(); (err != nil) != cut || cut && !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: got %v, want an error that names the directory: %t", script, err, cut)
		}
	}
}
