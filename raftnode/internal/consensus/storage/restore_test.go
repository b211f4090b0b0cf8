package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/snapshot"
)

func restoredView() *snapshot.View {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(1000, 7)
	e.SetCluster(snapshot.Cluster{ID: "C", Generation: 3, EpochBase: 1000})
	return e.Publish()
}

// checkRestored checks that the directory holds testIdentity and restoredView.
func checkRestored(t *testing.T, path string) {
	t.Helper()
	d, err := OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	id, ok, err := d.LoadIdentity()
	if err != nil || !ok || !id.Stores || id.Server != testIdentity.Server || id.Cluster != testIdentity.Cluster || len(id.BootstrapServers) != 1 {
		t.Fatalf("LoadIdentity = %+v, %v, %v; want %+v with stores", id, ok, err, testIdentity)
	}
	stores, err := d.OpenStores(id, testGuard(t), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer stores.Close()
	r, bad := stores.Snapshots.Restored()
	if r == nil || len(bad) != 0 || r.Index != 1000 || r.Term != 7 || r.View.Digest() != restoredView().Digest() {
		t.Fatalf("Restored = %+v, %v; want the view at index 1000 and term 7", r, bad)
	}
	list, err := stores.Snapshots.List()
	if err != nil || len(list) != 1 || len(list[0].Configuration.Servers) != 1 || string(list[0].Configuration.Servers[0].ID) != testIdentity.Server {
		t.Errorf("List = %+v, %v; want one snapshot with this server only", list, err)
	}
	if term, err := stores.Vote.GetUint64([]byte("CurrentTerm")); term != 7 || err != nil {
		t.Errorf("CurrentTerm = %d, %v; want 7", term, err)
	}
	if last, err := stores.Log.LastIndex(); last != 0 || err != nil {
		t.Errorf("LastIndex = %d, %v; want 0", last, err)
	}
}

func TestRestore_CreatesDirectory(t *testing.T) {
	for _, path := range []string{t.TempDir(), filepath.Join(t.TempDir(), "not", "there")} {
		if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
			t.Fatal(err)
		}
		checkRestored(t, path)
		if err := Restore(path, testIdentity, restoredView(), Progress{}); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("restored again: %v, want ErrNotEmpty", err)
		}
		checkRestored(t, path)
	}
}

// The root of a new file system contains lost+found, and still counts as empty.
func TestRestore_IgnoresLostAndFound(t *testing.T) {
	path := t.TempDir()
	if err := os.Mkdir(filepath.Join(path, lostAndFound), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
		t.Fatal(err)
	}
	checkRestored(t, path)
	if _, err := os.Stat(filepath.Join(path, lostAndFound)); err != nil {
		t.Error(err)
	}
}

// An interrupted restore is rejected as a data directory, and can be run again.
func TestRestore_Interrupted(t *testing.T) {
	for _, missing := range [][]string{
		{}, {identityFile}, {identityFile, snapshotsDir}, {identityFile, snapshotsDir, voteFile}, {identityFile, snapshotsDir, voteFile, logFile},
	} {
		path := t.TempDir()
		if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
			t.Fatal(err)
		}
		for _, name := range missing {
			if err := os.RemoveAll(filepath.Join(path, name)); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{restoringFile, identityFile + ".tmp"} {
			if err := os.WriteFile(filepath.Join(path, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := reopen(path); !errors.Is(err, ErrUnfinished) {
			t.Errorf("without %v: opened with %v, want ErrUnfinished", missing, err)
		}
		if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
			t.Errorf("without %v: restored again: %v", missing, err)
		}
		checkRestored(t, path)
	}
}

// A restore that is interrupted while it writes its marker counts as started, so that no server
// bootstraps a new cluster in the directory.
func TestRestore_InterruptedMarker(t *testing.T) {
	path := t.TempDir()
	if err := os.WriteFile(filepath.Join(path, restoringFile+".tmp"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := reopen(path); !errors.Is(err, ErrUnfinished) {
		t.Errorf("opened with %v, want ErrUnfinished", err)
	}
	if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
		t.Errorf("restored again: %v", err)
	}
	checkRestored(t, path)
}

func TestRestore_RejectsNonEmpty(t *testing.T) {
	for _, name := range []string{"notes.txt", identityFile, logFile, restoringFile + "x"} {
		path := t.TempDir()
		if err := os.WriteFile(filepath.Join(path, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Restore(path, testIdentity, restoredView(), Progress{}); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("%s: %v, want ErrNotEmpty", name, err)
		}
		if entries, err := os.ReadDir(path); err != nil || len(entries) != 1 {
			t.Errorf("%s: the directory has %v, %v; want only that file", name, entries, err)
		}
	}
	// An interrupted restore does not allow deleting files that it did not create.
	path := t.TempDir()
	for _, name := range []string{restoringFile, "notes.txt"} {
		if err := os.WriteFile(filepath.Join(path, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := Restore(path, testIdentity, restoredView(), Progress{}); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("%v, want ErrNotEmpty", err)
	}
	// The restore has only started to write its marker.
	path = t.TempDir()
	if err := os.WriteFile(filepath.Join(path, restoringFile+".tmp"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Restore(path, testIdentity, restoredView(), Progress{}); err != nil {
		t.Error(err)
	}
	checkRestored(t, path)
}

func TestRestore_RejectsInUse(t *testing.T) {
	path := t.TempDir()
	d, err := OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := Restore(path, testIdentity, restoredView(), Progress{}); !errors.Is(err, ErrInUse) {
		t.Errorf("%v, want ErrInUse", err)
	}
}
