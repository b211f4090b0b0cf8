package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/snapshot"
)

// trySnapshot writes a snapshot as hashicorp/raft does for one that it receives: it does not call
// Cancel if Close fails.
func trySnapshot(s *Snapshots, at uint64) error {
	_, transport := raft.NewInmemTransport("s1")
	defer transport.Close()
	sink, err := s.Create(1, at, 1, raft.Configuration{}, 1, transport)
	if err != nil {
		return err
	}
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(at, 1)
	if err := e.Publish().Encode(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// wantRecovery checks the store after an attempt at index 20 that returned err, and that the next
// snapshot succeeds and leaves no remains.
func wantRecovery(t *testing.T, s *Snapshots, err error) {
	t.Helper()
	want, failures := uint64(20), uint64(0)
	if err != nil {
		want, failures = 10, 1
	}
	if list, err := s.List(); err != nil || len(list) == 0 || list[0].Index != want || s.Newest().Load() != want {
		t.Fatalf("List() = %v, %v; want the latest snapshot at %d", list, err, want)
	}
	if got := s.Failures(); got != failures {
		t.Errorf("Failures() = %d, want %d", got, failures)
	}
	if err := trySnapshot(s, 30); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(s.dir); len(left) != snapshotsRetained {
		t.Errorf("the directory has %v, want %d snapshots", left, snapshotsRetained)
	}
}

// storeWithSnapshot returns a store with a snapshot at index 10. Its guard fails the test if it
// stops the server.
func storeWithSnapshot(t *testing.T) *Snapshots {
	d, stores := open(t, t.TempDir(), testIdentity)
	t.Cleanup(func() { _ = errors.Join(stores.Close(), d.Close()) })
	takeSnapshot(t, stores, 10)
	return stores.Snapshots
}

// snapshotWrites is the number of guarded writes of a small snapshot. The last one only reaps.
const snapshotWrites = 5

func TestSnapshots_ShortageIsNotFatal(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.ENFILE, syscall.ENOMEM} {
		for failing := 1; failing <= snapshotWrites; failing++ {
			s, writes := storeWithSnapshot(t), 0
			s.guard.Before = func(string) error {
				writes++
				if writes == failing {
					return cause
				}
				return nil
			}
			err := trySnapshot(s, 20)
			if errors.Is(err, cause) != (failing < snapshotWrites) {
				t.Fatalf("%v in write %d: got %v, want that cause only if the snapshot reaches the write", cause, failing, err)
			}
			wantRecovery(t, s, err)
		}
	}
}

// exhaustDescriptors makes every open fail until restore is called. The test must not be parallel.
func exhaustDescriptors(t *testing.T) (restore func()) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	return func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) }
}

func TestSnapshots_NoDescriptors(t *testing.T) {
	for first := 1; first <= snapshotWrites; first++ {
		s, writes, restore := storeWithSnapshot(t), 0, func() {}
		s.guard.Before = func(string) error {
			writes++
			if writes == first {
				restore = exhaustDescriptors(t)
			}
			return nil
		}
		err := trySnapshot(s, 20)
		_, _, openErr := s.Open(s.currentHealth().newest)
		_, listErr := s.List()
		restore()
		if errors.Is(err, syscall.EMFILE) != (first < snapshotWrites) || !IsShortage(openErr) || !IsShortage(listErr) {
			t.Fatalf("from write %d: got %v, %v and %v; want shortages", first, err, openErr, listErr)
		}
		wantRecovery(t, s, err)
	}
}

func TestSnapshots_Size(t *testing.T) {
	path := filled(t, 20, 10)
	d, stores := open(t, path, Identity{Stores: true})
	defer func() { _ = errors.Join(stores.Close(), d.Close()) }()
	for _, at := range []uint64{10, 1 << 40} {
		if at > 10 {
			takeSnapshot(t, stores, at)
		}
		files, _ := filepath.Glob(filepath.Join(path, snapshotsDir, "*", stateFile))
		info, err := os.Stat(slices.Max(files))
		if err != nil || stores.Snapshots.Size() != uint64(info.Size()) {
			t.Errorf("snapshot %d: Size() = %d, want that of %v (%v)", at, stores.Snapshots.Size(), info, err)
		}
	}
}
