package localcluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/berth/berth/internal/testing/must"
)

// writeCluster saves a cluster with one server, whose pid is that of the test.
func writeCluster(t *testing.T, dir string) {
	t.Helper()
	s := &State{Directory: dir, Servers: []Server{{Name: "s1", PID: os.Getpid()}}}
	for _, path := range []string{filepath.Join(dir, "s1", "server.json"), filepath.Join(dir, "s1.log")} {
		must.Succeed(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)))
	}
	must.Succeed(t, s.save())
}

func load(t *testing.T, dir string) *State {
	t.Helper()
	s, err := Load(dir)
	must.Succeed(t, err)
	return s
}

func TestLoad_CopiedDirectory(t *testing.T) {
	original, backup := filepath.Join(t.TempDir(), "dev"), filepath.Join(t.TempDir(), "backup")
	writeCluster(t, original)
	must.Succeed(t, os.CopyFS(backup, os.DirFS(original)))
	if s := load(t, original); !s.IsRunning() {
		t.Error("IsRunning of the original = false, want true")
	}
	s := load(t, backup)
	if s.IsRunning() {
		t.Error("IsRunning of the copy = true, want false")
	}
	must.Succeed(t, s.remove())
	if _, err := os.Stat(backup); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the copy = %v, want ErrNotExist", err)
	}
	if _, err := os.Stat(filepath.Join(original, "s1", "server.json")); err != nil {
		t.Errorf("the original's data: %v", err)
	}
}

func TestLoad_RelativeDirectory(t *testing.T) {
	here, there := t.TempDir(), t.TempDir()
	for _, dir := range []string{there, here} {
		t.Chdir(dir)
		writeCluster(t, "data")
	}
	must.Succeed(t, load(t, filepath.Join(there, "data")).remove())
	if _, err := os.Stat(filepath.Join(there, "data")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the cluster's directory = %v, want ErrNotExist", err)
	}
	if _, err := os.Stat("data/s1/server.json"); err != nil {
		t.Errorf("the data of another cluster, in the working directory: %v", err)
	}
}

func TestLoad_RenamedDirectory(t *testing.T) {
	dir := t.TempDir()
	before, after := filepath.Join(dir, "before"), filepath.Join(dir, "after")
	writeCluster(t, before)
	must.Succeed(t, os.Rename(before, after))
	if s := load(t, after); !s.IsRunning() {
		t.Error("IsRunning after the rename = false, want true")
	}
}

func TestRemove_GlobCharactersInPath(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "berth[1]")
	writeCluster(t, dir)
	if err := load(t, dir).remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the directory = %v, want ErrNotExist", err)
	}
}

// `berth dev --ephemeral` and the `berth dev stop` that stops it both remove the files.
func TestRemove_AlreadyRemoved(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "ephemeral")
	writeCluster(t, dir)
	for _, s := range []*State{load(t, dir), load(t, dir)} {
		if err := s.remove(); err != nil {
			t.Error(err)
		}
	}
}
