package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/snapshot"
)

func testGuard(t *testing.T) *Guard {
	return NewGuard(time.Minute, func(err error) { t.Errorf("the guard stopped the server: %v", err) })
}

var testIdentity = Identity{Server: "s1", Incarnation: "01J", Cluster: "C", BootstrapServers: []BootstrapServer{{"s1", "01J", "h:1"}}}

// filled creates a directory with a log of n entries and a snapshot at each of the given indexes.
func filled(t *testing.T, n uint64, snapshots ...uint64) string {
	t.Helper()
	path := t.TempDir()
	d, stores := open(t, path, testIdentity)
	id := testIdentity
	id.Stores = true
	if err := d.SaveIdentity(id); err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= n; i++ {
		if err := stores.Log.StoreLog(&raft.Log{Index: i, Term: 1, Type: raft.LogCommand, Data: fmt.Appendf(nil, "command-%03d", i), AppendedAt: time.Unix(int64(i), 0)}); err != nil {
			t.Fatal(err)
		}
	}
	for _, at := range snapshots {
		takeSnapshot(t, stores, at)
	}
	if err := stores.Vote.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(stores.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func takeSnapshot(t *testing.T, stores *Stores, at uint64) {
	t.Helper()
	if err := beginSnapshot(t, stores, at).Close(); err != nil {
		t.Fatal(err)
	}
}

// beginSnapshot writes a snapshot without closing it.
func beginSnapshot(t *testing.T, stores *Stores, at uint64) raft.SnapshotSink {
	t.Helper()
	return beginSnapshotOf(t, stores, at, 1)
}

func beginSnapshotOf(t *testing.T, stores *Stores, at, term uint64) raft.SnapshotSink {
	t.Helper()
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(at, term)
	_, transport := raft.NewInmemTransport("s1")
	defer transport.Close()
	sink, err := stores.Snapshots.Create(1, at, term, raft.Configuration{Servers: []raft.Server{{ID: "s1", Address: "s1"}}}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Publish().Encode(sink); err != nil {
		t.Fatal(err)
	}
	return sink
}

func open(t *testing.T, path string, id Identity) (*Dir, *Stores) {
	t.Helper()
	d, stores, err := tryOpen(path, id, testGuard(t))
	if err != nil {
		t.Fatal(err)
	}
	return d, stores
}

func tryOpen(path string, id Identity, guard *Guard) (*Dir, *Stores, error) {
	d, err := OpenDir(path)
	if err != nil {
		return nil, nil, err
	}
	stores, err := d.OpenStores(id, guard, hclog.NewNullLogger())
	if err != nil {
		return nil, nil, errors.Join(err, d.Close())
	}
	return d, stores, nil
}

func reopen(path string) error {
	d, err := OpenDir(path)
	if err != nil {
		return err
	}
	defer d.Close()
	id, _, err := d.LoadIdentity()
	if err != nil {
		return err
	}
	stores, err := d.OpenStores(id, NewGuard(time.Minute, func(error) {}), hclog.NewNullLogger())
	if err != nil {
		return err
	}
	return stores.Close()
}

func TestOpenDir_RejectsInUse(t *testing.T) {
	path := t.TempDir()
	d, err := OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = OpenDir(path)
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) {
		t.Errorf("second open: %v, want ErrInUse with the process", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = OpenDir(path); err != nil {
		t.Errorf("OpenDir after Close: %v", err)
	} else {
		_ = d.Close()
	}
}

func TestOpenDir_CannotCreate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDir(filepath.Join(file, "below")); err == nil {
		t.Error("OpenDir below a file succeeded, want an error")
	}
}

func TestIdentity_RoundTrip(t *testing.T) {
	d, err := OpenDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, ok, err := d.LoadIdentity(); ok || err != nil {
		t.Fatalf("LoadIdentity in a new directory = %t, %v; want false, nil", ok, err)
	}
	if err := d.SaveIdentity(testIdentity); err != nil {
		t.Fatal(err)
	}
	got, ok, err := d.LoadIdentity()
	if !ok || err != nil || got.Server != "s1" || got.Cluster != "C" || len(got.BootstrapServers) != 1 {
		t.Errorf("LoadIdentity = %+v, %t, %v; want %+v", got, ok, err, testIdentity)
	}
	for what, text := range map[string]string{"garbage": "{", "newer": `{"format":2,"server":"s","incarnation":"i"}`, "empty": `{"format":1}`, "cut": ""} {
		if err := os.WriteFile(d.file(identityFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := d.LoadIdentity(); err == nil {
			t.Errorf("%s identity was accepted, want an error", what)
		}
	}
}

func TestStores_Reopen(t *testing.T) {
	path := filled(t, 20, 5, 15)
	d, stores := open(t, path, Identity{Stores: true})
	defer d.Close()
	defer stores.Close()
	var l raft.Log
	if err := stores.Log.GetLog(7, &l); err != nil || string(l.Data) != "command-007" || l.Extensions != nil || l.Term != 1 {
		t.Errorf("entry 7 = %+v, %v; want command-007 of term 1", l, err)
	}
	if err := stores.Log.GetLog(21, &l); err != raft.ErrLogNotFound {
		t.Errorf("entry 21: got %v, want ErrLogNotFound unwrapped", err)
	}
	r, bad := stores.Snapshots.Restored()
	if r == nil || r.Index != 15 || r.View.Index != 15 || len(bad) != 0 {
		t.Fatalf("Restored = %+v, %v; want the snapshot at 15 and no corrupt one", r, bad)
	}
	if n := stores.Log.AppendedBytes(); n != uint64(5*len("command-007")) {
		// they count toward the next snapshot, even across frequent restarts
		t.Errorf("AppendedBytes = %d, want the size of the 5 entries after the snapshot", n)
	}
	if stores.Snapshots.Newest().Load() != 15 {
		t.Errorf("Newest = %d, want 15", stores.Snapshots.Newest().Load())
	}
	// The first Open returns the decoded view, and later calls return the file.
	_, rc, err := stores.Snapshots.Open(r.ID)
	if err != nil {
		t.Fatal(err)
	}
	if v, ok := rc.(View); !ok || v.View().Index != 15 {
		t.Error("the first Open did not return the decoded view at 15")
	}
	_, rc, err = stores.Snapshots.Open(r.ID)
	if err != nil {
		t.Fatal(err)
	}
	if v, err := snapshot.Decode(rc); err != nil || v.Index != 15 {
		t.Errorf("the file decodes to %v, %v; want index 15", v, err)
	}
	_ = rc.Close()
}

// If a follower receives newer snapshots while it writes its own, it discards its own. That is not
// a disk failure.
func TestSnapshots_DiscardsOutdated(t *testing.T) {
	d, stores := open(t, t.TempDir(), testIdentity)
	defer d.Close()
	defer stores.Close()
	own := beginSnapshot(t, stores, 10)
	takeSnapshot(t, stores, 20)
	takeSnapshot(t, stores, 30)
	if err := own.Close(); !errors.Is(err, ErrOutdated) {
		t.Errorf("closing the older one: %v, want ErrOutdated", err)
	}
	list, err := stores.Snapshots.List()
	if err != nil || len(list) != 2 || list[0].Index != 30 || list[1].Index != 20 {
		t.Errorf("List = %v, %v; want the snapshots at 30 and 20", list, err)
	}
	if entries, err := os.ReadDir(d.file(snapshotsDir)); err != nil || len(entries) != 2 {
		t.Errorf("the directory has %v, %v; want 2 snapshots", entries, err)
	}
}

// A Close on a slow disk blocks another Close without stopping virtual time. With a mutex, this
// test would hang.
func TestSnapshots_CloseInVirtualTime(t *testing.T) {
	defer time.AfterFunc(time.Minute, func() { panic("virtual time has stopped") }).Stop()
	synctest.Test(t, func(t *testing.T) {
		d, stores := open(t, t.TempDir(), testIdentity)
		defer d.Close()
		defer stores.Close()
		own, sent := beginSnapshot(t, stores, 10), beginSnapshot(t, stores, 20)
		stores.Snapshots.guard.Before = func(string) error { time.Sleep(time.Second); return nil }
		var all sync.WaitGroup
		for _, sink := range []io.Closer{own, sent} {
			all.Go(func() {
				if err := sink.Close(); err != nil && !errors.Is(err, ErrOutdated) {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if newest := stores.Snapshots.Newest().Load(); newest != 20 {
			t.Errorf("Newest = %d, want 20", newest)
		}
	})
}

func TestSnapshots_ConcurrentClose(t *testing.T) {
	d, stores := open(t, t.TempDir(), testIdentity)
	defer d.Close()
	defer stores.Close()
	for at := uint64(10); at < 500; at += 10 {
		var all sync.WaitGroup
		for i := range uint64(3) {
			sink := beginSnapshot(t, stores, at+i)
			all.Go(func() {
				if err := sink.Close(); err != nil && !errors.Is(err, ErrOutdated) {
					t.Errorf("snapshot at %d: %v", at+i, err)
				}
			})
		}
		all.Wait()
		list, err := stores.Snapshots.List()
		if err != nil || len(list) == 0 || list[0].Index != at+2 {
			t.Fatalf("List = %v, %v; want the snapshot at %d first", list, err, at+2)
		}
		if err := stores.Snapshots.checkSeal(list[0].ID); err != nil {
			t.Fatal(err)
		}
	}
}

// If a snapshot becomes corrupt while the server runs, a new one is due. If that is corrupt too,
// the disk cannot be trusted and the server stops.
func TestSnapshots_CorruptAtRuntime(t *testing.T) {
	d, err := OpenDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	var stopped error
	stores, err := d.OpenStores(testIdentity, NewGuard(time.Minute, func(err error) { stopped = err }), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer stores.Close()
	newest := func() string {
		t.Helper()
		list, err := stores.Snapshots.List()
		if err != nil || len(list) == 0 {
			t.Fatalf("List = %v, %v; want a snapshot", list, err)
		}
		return list[0].ID
	}
	damage := func() {
		t.Helper()
		id := newest()
		if err := flipByte(filepath.Join(d.file(snapshotsDir), id, stateFile), 40); err != nil {
			t.Fatal(err)
		}
		for range 2 { // two followers request it
			if _, _, err := stores.Snapshots.Open(id); err == nil {
				t.Fatal("Open of a corrupt snapshot succeeded, want an error")
			}
		}
	}
	due := func(want bool) {
		t.Helper()
		if err := stores.Snapshots.Damaged(); (err != nil) != want || stopped != nil {
			t.Errorf("Damaged = %v and stop = %v; want an error: %t, and no stop", err, stopped, want)
		}
	}
	takeSnapshot(t, stores, 10)
	takeSnapshot(t, stores, 20)
	if err := beginSnapshot(t, stores, 25).(*sealingSink).SnapshotSink.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := stores.Snapshots.Open(newest()); err == nil {
		t.Error("Open of an unsealed snapshot succeeded, want an error")
	}
	due(false)
	if err := os.RemoveAll(filepath.Join(d.file(snapshotsDir), newest())); err != nil {
		t.Fatal(err)
	}
	damage()
	due(true)
	if _, err := stores.Snapshots.List(); err == nil {
		t.Error("List fell back to the older snapshot, want an error")
	}
	takeSnapshot(t, stores, 30)
	due(false)
	if list, err := stores.Snapshots.List(); err != nil || len(list) != 2 || list[1].Index != 10 {
		t.Errorf("List = %v, %v; want the snapshots at 30 and 10", list, err)
	}
	takeSnapshot(t, stores, 40)
	damage()
	due(true)
	takeSnapshot(t, stores, 50)
	due(false)
	damage()
	if _, ok := errors.AsType[*CorruptError](stopped); !ok {
		t.Errorf("after two corrupt snapshots in a row: stopped by %v, want a CorruptError", stopped)
	}
}

// A missing, truncated or corrupt file causes a typed error, and the directory is never treated as
// new.
func TestStores_RejectsCorruptDirectory(t *testing.T) {
	cut := func(name string, n int64) func(string) error {
		return func(path string) error { return os.Truncate(filepath.Join(path, name), n) }
	}
	remove := func(name string) func(string) error {
		return func(path string) error { return os.Remove(filepath.Join(path, name)) }
	}
	flip := func(name, text string) func(string) error {
		return func(path string) error {
			file := filepath.Join(path, name)
			b, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			if !bytes.Contains(b, []byte(text)) {
				return fmt.Errorf("%s does not hold %q", name, text)
			}
			other := []byte(text)
			other[len(other)-1] ^= 1
			return os.WriteFile(file, bytes.ReplaceAll(b, []byte(text), other), 0o600)
		}
	}
	tests := []struct {
		name   string
		damage func(path string) error
		want   error // nil: a CorruptError
	}{
		{"identity missing", remove(identityFile), ErrIncomplete},
		{"log missing", remove(logFile), ErrIncomplete},
		{"vote missing", remove(voteFile), ErrIncomplete},
		{"log empty", cut(logFile, 0), ErrIncomplete},
		{"vote empty", cut(voteFile, 0), ErrIncomplete},
		{"log cut to one byte", cut(logFile, 1), nil},
		{"log cut to one page", cut(logFile, 4096), nil},
		{"log cut to two pages", cut(logFile, 8192), nil},
		{"log cut to four pages", cut(logFile, 4*4096), nil},
		{"journal missing", remove(journalFile), ErrIncomplete},
		{"journal empty", cut(journalFile, 0), ErrIncomplete},
		{"half a journal", cut(journalFile, journalBlocks/2*blockBytes), nil},
		{"vote cut to two pages", cut(voteFile, 8192), nil},
		{"log entry flipped", flip(logFile, "command-013"), nil},
		{"log is garbage", func(path string) error {
			return os.WriteFile(filepath.Join(path, logFile), bytes.Repeat([]byte("garbage!"), 8192), 0o600)
		}, nil},
		{"vote is garbage", func(path string) error {
			return os.WriteFile(filepath.Join(path, voteFile), bytes.Repeat([]byte("garbage!"), 8192), 0o600)
		}, nil},
	}
	for _, tt := range tests {
		path := filled(t, 20)
		if err := tt.damage(path); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		err := reopen(path)
		if _, ok := errors.AsType[*CorruptError](err); tt.want != nil && !errors.Is(err, tt.want) || tt.want == nil && !ok {
			t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
		}
	}
}

func TestStores_TruncatedLog(t *testing.T) {
	path := filled(t, 20)
	whole, err := os.ReadFile(filepath.Join(path, logFile))
	if err != nil {
		t.Fatal(err)
	}
	for n := 0; n < len(whole); n += 1024 {
		if err := os.WriteFile(filepath.Join(path, logFile), whole[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		// Truncating the file after its last used page loses nothing.
		if err := reopen(path); err == nil && n < 8192 {
			t.Fatalf("a log truncated to %d of %d bytes was accepted, want an error", n, len(whole))
		}
	}
}

func TestStores_FallsBackToOlderSnapshot(t *testing.T) {
	damage := map[string]func(dir string) error{
		"state flipped":     func(dir string) error { return flipByte(filepath.Join(dir, "state.bin"), 40) },
		"state cut":         func(dir string) error { return os.Truncate(filepath.Join(dir, "state.bin"), 20) },
		"meta flipped":      func(dir string) error { return flipByte(filepath.Join(dir, metaFile), 30) },
		"meta cut":          func(dir string) error { return os.Truncate(filepath.Join(dir, metaFile), 20) },
		"seal missing":      func(dir string) error { return os.Remove(filepath.Join(dir, sealFile)) },
		"state.bin missing": func(dir string) error { return os.Remove(filepath.Join(dir, "state.bin")) },
	}
	for name, f := range damage {
		path := filled(t, 20, 5, 15)
		dirs, err := filepath.Glob(filepath.Join(path, snapshotsDir, "*-15-*"))
		if err != nil || len(dirs) != 1 {
			t.Fatalf("got snapshot directories %v, %v; want one", dirs, err)
		}
		if err := f(dirs[0]); err != nil {
			t.Fatal(err)
		}
		d, stores := open(t, path, Identity{Stores: true})
		r, _ := stores.Snapshots.Restored()
		list, err := stores.Snapshots.List()
		if err != nil || r == nil || r.Index != 5 || len(list) != 1 {
			t.Errorf("%s: restored %+v, list %d, %v; want the snapshot at 5", name, r, len(list), err)
		}
		_ = errors.Join(stores.Close(), d.Close())
	}
}

func flipByte(path string, at int64) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	b[at] ^= 4
	return os.WriteFile(path, b, 0o600)
}

func TestStores_RejectsGapBeforeLog(t *testing.T) {
	path := filled(t, 20, 15)
	d, stores := open(t, path, Identity{Stores: true})
	if err := stores.Log.DeleteRange(1, 10); err != nil {
		t.Fatal(err)
	}
	_ = errors.Join(stores.Close(), d.Close())
	if err := reopen(path); err != nil {
		t.Fatalf("before the damage: %v", err)
	}
	dirs, _ := filepath.Glob(filepath.Join(path, snapshotsDir, "*-15-*"))
	if err := flipByte(filepath.Join(dirs[0], "state.bin"), 40); err != nil {
		t.Fatal(err)
	}
	var c *CorruptError
	if err := reopen(path); !errors.As(err, &c) || !strings.Contains(err.Error(), "the log starts at index 11") {
		t.Errorf("corrupt snapshot: got %v, want a CorruptError that names index 11", err)
	}
	if err := os.RemoveAll(dirs[0]); err != nil {
		t.Fatal(err)
	}
	if err := reopen(path); !errors.As(err, &c) {
		t.Errorf("missing snapshot: got %v, want a CorruptError", err)
	}
}

// If the log was cleared for a snapshot whose metadata is now missing or invalid, the directory
// must not be treated as empty.
func TestStores_RejectsLostSnapshotMetadata(t *testing.T) {
	for name, damage := range map[string]func(meta string) error{
		"cut":  func(meta string) error { return os.Truncate(meta, 20) },
		"gone": os.Remove,
		"unreadable": func(meta string) error {
			return errors.Join(os.Remove(meta), os.Mkdir(meta, 0o700))
		},
	} {
		path := filled(t, 20, 15)
		d, stores := open(t, path, Identity{Stores: true})
		if err := stores.Log.DeleteRange(1, 20); err != nil {
			t.Fatal(err)
		}
		_ = errors.Join(stores.Close(), d.Close())
		if err := reopen(path); err != nil {
			t.Fatalf("before the damage: %v", err)
		}
		dirs, _ := filepath.Glob(filepath.Join(path, snapshotsDir, "*-15-*"))
		if err := damage(filepath.Join(dirs[0], metaFile)); err != nil {
			t.Fatal(err)
		}
		var c *CorruptError
		if err := reopen(path); !errors.As(err, &c) {
			t.Errorf("metadata %s: got %v, want a CorruptError", name, err)
		}
	}
}

// An installed snapshot becomes durable before the old log is cleared. A server that is killed in
// between continues after the snapshot.
func TestStores_ClearsLogBeforeSnapshot(t *testing.T) {
	path := filled(t, 20, 50)
	d, stores := open(t, path, Identity{Stores: true})
	if err := stores.Log.StoreLog(&raft.Log{Index: 51, Term: 1}); err != nil { // as Raft does on the leader's next append
		t.Fatal(err)
	}
	_ = errors.Join(stores.Close(), d.Close())
	d, stores, err := tryOpen(path, Identity{Stores: true}, testGuard(t))
	if err != nil {
		t.Fatalf("the next start: %v", err)
	}
	first, _ := stores.Log.FirstIndex()
	last, _ := stores.Log.LastIndex()
	if r, _ := stores.Snapshots.Restored(); r.Index != 50 || first != 51 || last != 51 {
		t.Errorf("snapshot at %d and log from %d to %d, want 50, 51 and 51", r.Index, first, last)
	}
	_ = errors.Join(stores.Close(), d.Close())
}

// A log is cleared if its entry at the snapshot's index has a different term. No leader's log would
// match it, and the server would be sent the snapshot forever.
func TestStores_ClearsConflictingLog(t *testing.T) {
	for _, last := range []uint64{20, 25} {
		path := filled(t, last)
		d, stores := open(t, path, Identity{Stores: true})
		if err := beginSnapshotOf(t, stores, 20, 2).Close(); err != nil {
			t.Fatal(err)
		}
		_ = errors.Join(stores.Close(), d.Close())
		d, stores = open(t, path, Identity{Stores: true})
		if got, err := stores.Log.LastIndex(); got != 0 || err != nil {
			t.Errorf("LastIndex = %d, %v; want 0", got, err)
		}
		_ = errors.Join(stores.Close(), d.Close())
	}
}

// A deposed leader may have a long log when it receives a snapshot. Clearing it in one transaction
// could exceed the stall timeout on every start.
func TestStores_ClearsLongLogInChunks(t *testing.T) {
	path := filled(t, 1)
	d, stores := open(t, path, Identity{Stores: true})
	var entries []*raft.Log
	for i := uint64(2); i <= 10_000; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: 1})
	}
	if err := stores.Log.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
	takeSnapshot(t, stores, 20_000)
	_ = errors.Join(stores.Close(), d.Close())
	guard, pieces := testGuard(t), 0
	guard.OnWrite = func(what string, _ time.Duration) {
		if what == "compact log" {
			pieces++
		}
	}
	d, stores, err := tryOpen(path, Identity{Stores: true}, guard)
	if err != nil {
		t.Fatal(err)
	}
	if last, err := stores.Log.LastIndex(); last != 0 || err != nil || pieces != 3 {
		t.Errorf("LastIndex = %d, %v after %d deletions; want 0 after 3", last, err, pieces)
	}
	_ = errors.Join(stores.Close(), d.Close())
}

func TestStores_RemovesUnfinishedSnapshot(t *testing.T) {
	path := filled(t, 3)
	tmp := filepath.Join(path, snapshotsDir, "1-3-99.tmp")
	if err := os.MkdirAll(tmp, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := reopen(path); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(tmp); !os.IsNotExist(err) {
		t.Errorf("Stat(%s) = %v, want it removed", tmp, err)
	}
}

// hashicorp/raft renames a snapshot into place before it is sealed. After a crash in between, it
// must count as unfinished, not corrupt, because a new server has no log to fall back on.
func TestStores_RemovesUnsealedSnapshot(t *testing.T) {
	for name, path := range map[string]string{"new": filled(t, 0), "with an older one": filled(t, 0, 20)} {
		d, stores := open(t, path, Identity{Stores: true})
		before, _ := stores.Snapshots.List()
		if err := beginSnapshot(t, stores, 50).(*sealingSink).SnapshotSink.Close(); err != nil {
			t.Fatal(err)
		}
		if list, err := stores.Snapshots.List(); err != nil || len(list) != len(before)+1 {
			t.Fatalf("%s: setup: got %d snapshots, %v; want the unsealed one listed", name, len(list), err)
		}
		_ = errors.Join(stores.Close(), d.Close())
		d, stores, err := tryOpen(path, Identity{Stores: true}, testGuard(t))
		if err != nil {
			t.Errorf("%s: the next start: %v", name, err)
			continue
		}
		if entries, err := os.ReadDir(filepath.Join(path, snapshotsDir)); err != nil || len(entries) != len(before) {
			t.Errorf("%s: the directory has %v, %v; want the %d earlier snapshots", name, entries, err, len(before))
		}
		_ = errors.Join(stores.Close(), d.Close())
	}
}

// An older snapshot is kept until a newer one is sealed. If the latest is corrupt and the server is
// killed before it seals the next, the older one is the only copy of the compacted entries. Two
// intact snapshots are kept, however many are corrupt.
func TestStores_KeepsIntactSnapshots(t *testing.T) {
	path := filled(t, 20, 5, 15)
	dirs, err := filepath.Glob(filepath.Join(path, snapshotsDir, "*-15-*"))
	if err != nil || len(dirs) != 1 || flipByte(filepath.Join(dirs[0], stateFile), 40) != nil {
		t.Fatalf("setup: could not corrupt the snapshot in %v: %v", dirs, err)
	}
	d, stores := open(t, path, Identity{Stores: true})
	if err := stores.Log.DeleteRange(1, 5); err != nil {
		t.Fatal(err)
	}
	if err := beginSnapshot(t, stores, 20).(*sealingSink).SnapshotSink.Close(); err != nil {
		t.Fatal(err)
	}
	_ = errors.Join(stores.Close(), d.Close())
	d, stores = open(t, path, Identity{Stores: true})
	defer d.Close()
	defer stores.Close()
	if r, _ := stores.Snapshots.Restored(); r == nil || r.Index != 5 {
		t.Fatalf("restored %+v, want the snapshot at 5", r)
	}
	for _, at := range []uint64{20, 21, 22} {
		takeSnapshot(t, stores, at)
		if list, err := stores.Snapshots.List(); err != nil || len(list) != snapshotsRetained || list[0].Index != at {
			t.Errorf("after the snapshot at %d: List = %v, %v; want it and one more", at, list, err)
		}
	}
	if entries, err := os.ReadDir(filepath.Join(path, snapshotsDir)); err != nil || len(entries) != snapshotsRetained {
		t.Errorf("the directory has %v, %v; want %d snapshots", entries, err, snapshotsRetained)
	}
}

// After a crash between the two writes of a vote, the previous vote must be intact
// (hashicorp/raft#661).
func TestVoteStore_VoteIsAtomic(t *testing.T) {
	path := filepath.Join(t.TempDir(), voteFile)
	vote := func() (uint64, string) {
		s, err := openVoteStore(path, testGuard(t))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		term, _ := s.GetUint64([]byte(voteTerm))
		cand, _ := s.Get([]byte(voteCand))
		return term, string(cand)
	}
	s, err := openVoteStore(path, testGuard(t))
	if err != nil {
		t.Fatal(err)
	}
	put := func(term uint64, cand string) {
		if err := s.SetUint64([]byte(voteTerm), term); err != nil {
			t.Fatal(err)
		}
		if cand == "" {
			return // crash
		}
		if err := s.Set([]byte(voteCand), []byte(cand)); err != nil {
			t.Fatal(err)
		}
	}
	put(3, "s2")
	put(4, "")
	_ = s.Close()
	if term, cand := vote(); term != 3 || cand != "s2" {
		t.Errorf("after the crash the vote is (%d, %s), want (3, s2)", term, cand)
	}
	if s, err = openVoteStore(path, testGuard(t)); err != nil {
		t.Fatal(err)
	}
	put(4, "s3")
	if err := s.SetUint64([]byte("CurrentTerm"), 9); err != nil {
		t.Fatal(err)
	}
	_ = s.Close()
	if term, cand := vote(); term != 4 || cand != "s3" {
		t.Errorf("the vote is (%d, %s), want (4, s3)", term, cand)
	}
}

func TestVoteStore_NotFoundText(t *testing.T) {
	s, err := openVoteStore(filepath.Join(t.TempDir(), voteFile), testGuard(t))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.Get([]byte("x")); err == nil || err.Error() != "not found" {
		t.Errorf("Get = %v, want the text \"not found\", which Raft compares", err)
	}
	if _, err := s.GetUint64([]byte("x")); err == nil || err.Error() != "not found" {
		t.Errorf("GetUint64 = %v, want the text \"not found\", which Raft compares", err)
	}
}

// slowStore delays or fails its writes.
type slowStore struct {
	*raft.InmemStore
	delay   time.Duration
	err     error
	deletes []string
}

func (s *slowStore) StoreLogs(l []*raft.Log) error {
	time.Sleep(s.delay)
	if s.err != nil {
		return s.err
	}
	return s.InmemStore.StoreLogs(l)
}

func (s *slowStore) DeleteRange(a, b uint64) error {
	s.deletes = append(s.deletes, fmt.Sprintf("%d-%d", a, b))
	return s.InmemStore.DeleteRange(a, b)
}

func TestGuard_StopsOnStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type stop struct {
			err   error
			after time.Duration
		}
		stops := make(chan stop, 9)
		var begin atomic.Pointer[time.Time]
		g := NewGuard(2*time.Second, func(err error) { stops <- stop{err, time.Since(*begin.Load())} })
		store := &slowStore{InmemStore: raft.NewInmemStore(), delay: 1999 * time.Millisecond}
		l := NewLog(store, func() error { return nil }, "log", g)
		if err := l.StoreLog(&raft.Log{Index: 1}); err != nil || len(stops) != 0 {
			t.Errorf("write just below the timeout: got %v and %d stops, want neither", err, len(stops))
		}
		now := time.Now()
		begin.Store(&now)
		store.delay = time.Hour
		_ = l.StoreLog(&raft.Log{Index: 2})
		_ = l.StoreLog(&raft.Log{Index: 3})
		if s := <-stops; len(stops) != 0 || !errors.Is(s.err, ErrStalled) || s.after != 2*time.Second {
			t.Errorf("stopped by %v after %v and %d times more, want ErrStalled once after 2s", s.err, s.after, len(stops))
		}
	})
}

func TestGuard_StopsOnError(t *testing.T) {
	full := errors.New("no space left on device")
	var stopped []error
	g := NewGuard(time.Minute, func(err error) { stopped = append(stopped, err) })
	store := &slowStore{InmemStore: raft.NewInmemStore(), err: full}
	l := NewLog(store, func() error { return nil }, "log", g)
	if err := l.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, full) {
		t.Errorf("StoreLog = %v, want %v", err, full)
	}
	if len(stopped) != 1 || !errors.Is(stopped[0], full) {
		t.Errorf("stopped by %v, want once by %v", stopped, full)
	}
}

// A follower receives a snapshot on Raft's main goroutine. If the disk stalls there, no other write
// starts, so the snapshot write itself must time out.
func TestGuard_CoversSnapshotWrites(t *testing.T) {
	steps := []struct {
		name string
		do   func(*Stores, *raft.SnapshotSink) error
	}{
		{"begin", func(s *Stores, sink *raft.SnapshotSink) (err error) {
			_, transport := raft.NewInmemTransport("s1")
			defer transport.Close()
			*sink, err = s.Snapshots.Create(1, 50, 1, raft.Configuration{}, 1, transport)
			return err
		}},
		{"write", func(_ *Stores, sink *raft.SnapshotSink) error {
			_, err := (*sink).Write(make([]byte, 2*syncChunkBytes))
			return err
		}},
		{"close", func(_ *Stores, sink *raft.SnapshotSink) error { return (*sink).Close() }},
		{"cancel", func(_ *Stores, sink *raft.SnapshotSink) error { return (*sink).Cancel() }},
	}
	for _, path := range [][]int{{0}, {0, 1}, {0, 1, 2}, {0, 1, 3}} {
		for _, stalls := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				var stopped []error
				guard := NewGuard(2*time.Second, func(err error) { stopped = append(stopped, err) })
				d, stores, err := tryOpen(t.TempDir(), testIdentity, guard)
				if err != nil {
					t.Fatal(err)
				}
				var sink raft.SnapshotSink
				for i, step := range path {
					want := error(nil)
					if i == len(path)-1 {
						want = syscall.EIO
						guard.Before = func(string) error {
							if stalls {
								time.Sleep(3 * time.Second)
							}
							return syscall.EIO
						}
					}
					if err := steps[step].do(stores, &sink); !errors.Is(err, want) {
						t.Errorf("%s: %v, want %v", steps[step].name, err, want)
					}
				}
				if want := map[bool]error{false: syscall.EIO, true: ErrStalled}[stalls]; len(stopped) != 1 || !errors.Is(stopped[0], want) {
					t.Errorf("%s: stopped by %v, want %v", steps[path[len(path)-1]].name, stopped, want)
				}
				guard.Before = nil
				_ = errors.Join(stores.Close(), d.Close())
			})
		}
	}
}

// An unreadable page of a mapped file causes a descriptive error that stops the server, not a
// crash. The test truncates the file, which raises the same signal.
func TestGuard_StopsOnMmapFault(t *testing.T) {
	for name, use := range map[string]func(*Stores) error{
		"an entry is read": func(s *Stores) error { return s.Log.GetLog(1, new(raft.Log)) },
		"the last index is read": func(s *Stores) error {
			_, err := s.Log.LastIndex()
			return err
		},
		"an entry is moved": func(s *Stores) error {
			return errors.Join(s.Log.StoreLog(&raft.Log{Index: 501, Term: 1}), s.Log.DeleteRange(501, 501))
		},
		"entries are deleted":  func(s *Stores) error { return s.Log.DeleteRange(1, 100) },
		"the log is compacted": func(s *Stores) error { return s.Log.DeleteRange(1, 500) },
		"a vote is written":    func(s *Stores) error { return s.Vote.SetUint64([]byte("CurrentTerm"), 2) },
	} {
		path := filled(t, 500)
		var stopped []error
		id := testIdentity
		id.Stores = true
		d, stores, err := tryOpen(path, id, NewGuard(time.Minute, func(err error) { stopped = append(stopped, err) }))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{logFile, voteFile} {
			if err := os.Truncate(filepath.Join(path, file), 0); err != nil {
				t.Fatal(err)
			}
		}
		if err := use(stores); !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: got %v, want EIO", name, err)
		}
		if len(stopped) != 1 || !strings.Contains(stopped[0].Error(), "a page of the file cannot be read: input/output error") {
			t.Errorf("%s: stopped by %v, want once by an unreadable page", name, stopped)
		}
		_ = errors.Join(stores.Close(), d.Close())
	}
}

func TestLog_DeleteRangeInChunks(t *testing.T) {
	store := &slowStore{InmemStore: raft.NewInmemStore()}
	l := NewLog(store, func() error { return nil }, "log", testGuard(t))
	for i := uint64(1); i <= 10_000; i++ {
		if err := l.StoreLog(&raft.Log{Index: i}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.DeleteRange(1, 600); err != nil {
		t.Fatal(err)
	}
	if err := l.DeleteRange(5000, 10_000); err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(store.deletes, " "), "1-256 257-512 513-600 5905-10000 5000-5904"; got != want {
		t.Errorf("deleted %s, want %s", got, want)
	}
}

// StopLongWrites skips work that would delay shutdown and that the next start does not need.
// Deleting a suffix still works, because Raft's next append replaces it.
func TestStores_StopLongWrites(t *testing.T) {
	path := filled(t, 10)
	d, stores := open(t, path, Identity{Stores: true})
	sink := beginSnapshot(t, stores, 10)
	stores.StopLongWrites()
	if err := sink.Close(); !errors.Is(err, errStopping) {
		t.Errorf("closing a snapshot: got %v, want errStopping", err)
	}
	if err := sink.Cancel(); err != nil {
		t.Error(err)
	}
	if err := stores.Log.DeleteRange(1, 5); !errors.Is(err, errStopping) {
		t.Errorf("deleting a prefix: got %v, want errStopping", err)
	}
	if err := stores.Log.DeleteRange(9, 10); err != nil {
		t.Errorf("deleting a suffix: got %v, want nil", err)
	}
	if err := stores.Log.StoreLog(&raft.Log{Index: 9, Term: 2}); err != nil {
		t.Error(err)
	}
	if err := errors.Join(stores.Close(), d.Close(), reopen(path)); err != nil {
		t.Error(err)
	}
}

func TestLog_OnTail(t *testing.T) {
	for _, tt := range []struct {
		last, snapshot uint64
		want           int
	}{{10, 20, 0}, {19, 20, 0}, {20, 20, 1}, {21, 20, 1}} {
		l := NewLog(raft.NewInmemStore(), func() error { return nil }, "log", testGuard(t))
		var at atomic.Uint64
		n := 0
		l.OnTail(&at, func() { n++ })
		for i := uint64(1); i <= tt.last; i++ {
			_ = l.StoreLog(&raft.Log{Index: i})
		}
		_ = l.DeleteRange(1, 3) // compaction
		at.Store(tt.snapshot)
		_ = l.DeleteRange(4, tt.last)
		if n != tt.want {
			t.Errorf("log to %d, snapshot at %d: called %d times, want %d", tt.last, tt.snapshot, n, tt.want)
		}
	}
}

// A killed server keeps the directory locked until its last write finishes, so its replacement
// waits for the lock.
func TestOpenDir_WaitsForLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		first, err := OpenDir(path)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = first.Close() })
		begin := time.Now()
		second, err := OpenDir(path)
		if took := time.Since(begin); err != nil || took < time.Second || took > lockTimeout {
			t.Fatalf("OpenDir = %v after %v, want success once the holder closes at 1s", err, took)
		}
		begin = time.Now()
		if third, err := OpenDir(path); !errors.Is(err, ErrInUse) || time.Since(begin) < lockTimeout {
			t.Errorf("OpenDir = %v, %v after %v; want ErrInUse after %v", third, err, time.Since(begin), lockTimeout)
		}
		if err := second.Close(); err != nil {
			t.Error(err)
		}
	})
}
