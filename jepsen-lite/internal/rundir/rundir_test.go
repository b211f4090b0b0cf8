package rundir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

var noon = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

func TestCreate_TwiceInOneSecond(t *testing.T) {
	root := t.TempDir()
	a, err := Create(root, "partition", 42, noon)
	if err != nil {
		t.Fatal(err)
	}
	b, err := Create(root, "partition", 42, noon)
	if err != nil {
		t.Fatal(err)
	}
	if want := filepath.Join(root, "partition", "20261121T120000Z-seed42"); a.Path() != want || b.Path() != want+"-2" {
		t.Errorf("the runs are in %s and %s, want %s and -2", a.Path(), b.Path(), want)
	}
	latest, err := filepath.EvalSymlinks(filepath.Join(root, "latest"))
	if real, _ := filepath.EvalSymlinks(b.Path()); err != nil || latest != real {
		t.Errorf("latest is %s, %v, want %s", latest, err, real)
	}
}

func TestRemove_CleansUp(t *testing.T) {
	base := t.TempDir()
	root := filepath.Join(base, "a", "b")
	first, err := Create(root, "partition", 1, noon)
	if err != nil {
		t.Fatal(err)
	}
	second, err := Create(root, "partition", 2, noon)
	if err != nil {
		t.Fatal(err)
	}
	if err := first.Remove(); err != nil {
		t.Error(err)
	}
	if latest, err := filepath.EvalSymlinks(filepath.Join(root, "latest")); err != nil || filepath.Base(latest) != filepath.Base(second.Path()) {
		t.Errorf("after removing the first run, latest = %s, %v; want the second", latest, err)
	}
	if err := second.Remove(); err != nil {
		t.Error(err)
	}
	// The second run did not create the parent directories, so they stay. A run that created them
	// removes them.
	if list, err := os.ReadDir(root); err != nil || len(list) != 1 || list[0].Name() != "partition" {
		t.Errorf("the root has %v (%v), want the directory of the scenario", list, err)
	}
	alone, err := Create(filepath.Join(base, "c", "d"), "partition", 3, noon)
	if err != nil {
		t.Fatal(err)
	}
	if err := alone.Remove(); err != nil {
		t.Error(err)
	}
	if list, err := os.ReadDir(base); err != nil || len(list) != 1 {
		t.Errorf("got %v (%v), want only a", list, err)
	}
}

func TestOpen_WithoutHistory(t *testing.T) {
	d, err := Create(t.TempDir(), "partition", 1, noon)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(d.Path()); !errors.Is(err, ErrNoRun) {
		t.Errorf("open: %v, want ErrNoRun", err)
	}
	if err := WriteFile(d.History(), []byte("{}\n")); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(d.Path()); err != nil {
		t.Errorf("open: %v", err)
	}
}

func TestDir_RejectsPathTraversal(t *testing.T) {
	d, err := Create(t.TempDir(), "partition", 1, noon)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"", ".", "..", "../s1", "a/b", ".hidden", "a\x00b"} {
		if path, err := d.Server(name); err == nil {
			t.Errorf("Server(%q) = %s, want an error", name, path)
		}
		if _, err := Create(t.TempDir(), name, 1, noon); err == nil {
			t.Errorf("Create with scenario %q succeeded, want an error", name)
		}
	}
	path, err := d.Member("m-1.example")
	if fi, statErr := os.Stat(path); err != nil || statErr != nil || !fi.IsDir() {
		t.Errorf("Member = %s, %v, %v; want a directory", path, err, statErr)
	}
}

func TestWriteJSON_FailureLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	if err := WriteJSON(filepath.Join(dir, "x.json"), func() {}); err == nil {
		t.Error("WriteJSON of a function succeeded, want an error")
	}
	target := filepath.Join(dir, "taken")
	if err := os.Mkdir(target, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := WriteJSON(target, 1); err == nil {
		t.Error("WriteJSON over a directory succeeded, want an error")
	}
	list, err := os.ReadDir(dir)
	if err != nil || len(list) != 1 {
		t.Errorf("got %v, %v; want only the directory", list, err)
	}
}

// The path of a run directory may contain glob metacharacters.
func TestGlob_EscapesDirectory(t *testing.T) {
	d, err := Create(filepath.Join(t.TempDir(), "runs [1]"), "partition", 42, noon)
	if err != nil {
		t.Fatal(err)
	}
	scenarioDir, err := d.Server("s1")
	if err != nil {
		t.Fatal(err)
	}
	list, err := d.Glob("servers/*")
	if err != nil || len(list) != 1 || list[0] != scenarioDir {
		t.Errorf("Glob = %v, %v; want %s", list, err, scenarioDir)
	}
}
