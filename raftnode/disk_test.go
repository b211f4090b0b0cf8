package raftnode_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// copyDir copies the files of a data directory.
func copyDir(t *testing.T, from string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// filledDir returns the data directory of a single-server cluster, s1, with n placements. It is
// captured just after the last one was acknowledged, when that is only in the journal.
func filledDir(t *testing.T, n int) string {
	t.Helper()
	dir, whole := t.TempDir(), filepath.Join(t.TempDir(), "data")
	nodetest.WithMember(t, 1, func(c *raftnode.Config) { c.DataDir = dir }, func(t *testing.T, _ *raftnodetest.Cluster, client *lookupclient.Client) {
		for i := range n {
			if _, _, err := client.Place(context.Background(), nodetest.File(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.CopyFS(whole, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
	})
	return whole
}

// startCorrupt starts a server on a corrupt directory. The server must either fail with a hint,
// which startCorrupt returns, or have every acknowledged write.
func startCorrupt(t *testing.T, what, dir string, n int) (refused error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, nil)
		defer c.Close()
		s := c.Add("s1")
		s.Dir = dir
		refused = s.TryStart()
		for begin := time.Now(); refused == nil; time.Sleep(10 * time.Millisecond) {
			select {
			case <-s.Node.Done():
				refused = s.Node.Wait()
				continue
			default:
			}
			if s.Node.IsLeader() {
				break
			}
			if time.Since(begin) > time.Minute {
				t.Errorf("%s: the server has neither stopped nor become leader after a minute", what)
				return
			}
		}
		if refused != nil {
			if r, ok := errors.AsType[*raftnode.RefusedError](refused); !errors.Is(refused, raftnode.ErrDataDir) || !ok || !strings.Contains(r.Next, dir) {
				t.Errorf("%s: %v, want ErrDataDir with a hint", what, refused)
			}
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		resp, err := apiv1.NewPlacementsClient(c.Dial("client", s)).List(ctx, &apiv1.ListRequest{Phase: apiv1.Placement_SETTLED, PageSize: 1000})
		if err != nil || len(resp.Placements) != n {
			t.Errorf("%s: %d placements, %v; want all %d acknowledged ones", what, len(resp.GetPlacements()), err, n)
		}
	})
	return refused
}

// A corrupt file may stop the server, but a running server never lacks an acknowledged write.
func TestDisk_CorruptFile(t *testing.T) {
	const placed = 5
	whole := filledDir(t, placed)
	if err := startCorrupt(t, "nothing", copyDir(t, whole), placed); err != nil {
		t.Fatalf("undamaged: %v", err)
	}
	write := func(name, text string) func(dir string) error {
		return func(dir string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600) }
	}
	remove := func(name string) func(dir string) error {
		return func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }
	}
	shorten := func(name string, part int64) func(dir string) error {
		return func(dir string) error {
			fi, err := os.Stat(filepath.Join(dir, name))
			if err != nil {
				return err
			}
			return os.Truncate(filepath.Join(dir, name), fi.Size()/part)
		}
	}
	for _, tt := range []struct {
		name    string
		damage  func(dir string) error
		refused bool
	}{
		{"no identity", remove("server.json"), true},
		{"empty identity", write("server.json", ""), true},
		{"half an identity", shorten("server.json", 2), true},
		{"identity of zeros", write("server.json", strings.Repeat("\x00", 200)), true},
		{"identity of a later version", write("server.json", `{"format":2,"server":"s1","incarnation":"x"}`), true},
		{"no log", remove("log.db"), true},
		{"empty log", write("log.db", ""), true},
		{"half a log", shorten("log.db", 2), true},
		{"log of zeros", write("log.db", strings.Repeat("\x00", 64<<10)), true},
		{"no vote", remove("vote.db"), true},
		{"half a vote", shorten("vote.db", 2), true},
		{"vote of zeros", write("vote.db", strings.Repeat("\x00", 32<<10)), true},
		{"the log for the vote", func(dir string) error {
			b, err := os.ReadFile(filepath.Join(dir, "log.db"))
			return errors.Join(err, os.WriteFile(filepath.Join(dir, "vote.db"), b, 0o600))
		}, true},
		{"the vote for the log", func(dir string) error {
			b, err := os.ReadFile(filepath.Join(dir, "vote.db"))
			return errors.Join(err, os.WriteFile(filepath.Join(dir, "log.db"), b, 0o600))
		}, true},
		{"no lock", remove("LOCK"), false},
		{"something in the lock", write("LOCK", "not a number"), false},
		{"leftover temporary identity", write("server.json.tmp", "{"), false},
		{"no snapshots", remove("snapshots"), false},
		{"a file among the snapshots", write("snapshots/README", "x"), false},
		{"an empty snapshot directory", func(dir string) error { return os.MkdirAll(filepath.Join(dir, "snapshots", "9-99-1"), 0o700) }, false},
		{"something else", write("core", "x"), false},
	} {
		dir := copyDir(t, whole)
		if err := tt.damage(dir); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		if err := startCorrupt(t, tt.name, dir, placed); (err != nil) != tt.refused {
			t.Errorf("%s: got %v, want an error: %t", tt.name, err, tt.refused)
		}
	}
}

// Whichever byte is flipped, the server either fails to start or has all its data.
func TestDisk_FlippedByte(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const placed = 5
	whole := filledDir(t, placed)
	for _, name := range []string{"log.db", "log.journal", "vote.db", "server.json"} {
		b, err := os.ReadFile(filepath.Join(whole, name))
		if err != nil {
			t.Fatal(err)
		}
		var full []int // offsets of the nonzero bytes
		for i, x := range b {
			if x != 0 {
				full = append(full, i)
			}
		}
		refused, flips := 0, 0
		const tries = 60
		for i := range min(tries, len(full)) {
			at := full[i*len(full)/min(tries, len(full))]
			dir := copyDir(t, whole)
			b[at] ^= 0x10
			err := os.WriteFile(filepath.Join(dir, name), b, 0o600)
			b[at] ^= 0x10
			if err != nil {
				t.Fatal(err)
			}
			flips++
			if startCorrupt(t, fmt.Sprintf("%s, byte %d", name, at), dir, placed) != nil {
				refused++
			}
		}
		// The two bbolt files have free pages with stale data, and the journal stores everything
		// twice.
		if name == "server.json" && refused != flips || refused < flips/4 && name != "log.journal" || refused > 0 && name == "log.journal" {
			t.Errorf("%s: %d of %d flips were rejected; want all for server.json, none for the journal, and otherwise at least a quarter", name, refused, flips)
		}
	}
}

// A corrupt snapshot is skipped in favor of an older one, or of the log alone.
func TestDisk_CorruptSnapshot(t *testing.T) {
	const placed = 5
	dir := t.TempDir()
	snapshots := func() []string {
		list, err := filepath.Glob(filepath.Join(dir, "snapshots", "*-*-*"))
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	nodetest.WithMember(t, 1, func(c *raftnode.Config) { c.DataDir = dir }, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		for i := range placed {
			if _, _, err := client.Place(context.Background(), nodetest.File(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		// A snapshot is due after 64 MiB of log. Rejected requests count too.
		many := make([]placement.Identity, 1000)
		for batch := 0; len(snapshots()) == 0; batch++ {
			for i := range many {
				many[i] = placement.Identity{Kind: "cart", Key: fmt.Sprintf("%d/%d/%s", batch, i, strings.Repeat("x", 480))}
			}
			if _, err := client.PlaceAll(context.Background(), many); err != nil {
				t.Fatal(err)
			}
			time.Sleep(20 * time.Millisecond)
			if !longtest.Full() && batch == 2 { // 64 MiB take long
				if err := c.Leader(nil).Node.Group().TakeSnapshot(); err != nil {
					t.Fatal(err)
				}
			}
			if batch > 1000 {
				t.Fatal("there is no snapshot")
			}
		}
		time.Sleep(5 * time.Second) // the snapshot is complete
	})
	if n := len(snapshots()); n != 1 {
		t.Fatalf("got %d snapshots, want 1", n)
	}
	at := snapshots()[0]
	for _, damage := range []struct {
		name string
		do   func() error
	}{
		{"nothing", func() error { return nil }},
		{"a flipped byte of the state", func() error {
			b, err := os.ReadFile(filepath.Join(at, "state.bin"))
			if err == nil {
				b[len(b)/2] ^= 1
				err = os.WriteFile(filepath.Join(at, "state.bin"), b, 0o600)
			}
			return err
		}},
		{"no record", func() error { return os.Remove(filepath.Join(at, "meta.json")) }},
		{"no snapshot", func() error { return os.RemoveAll(at) }},
	} {
		if err := damage.do(); err != nil {
			t.Fatalf("%s: %v", damage.name, err)
		}
		if err := startCorrupt(t, damage.name, dir, placed); err != nil {
			t.Errorf("%s: %v", damage.name, err)
		}
	}
}

// openStores opens Raft's stores in a directory.
func openStores(t *testing.T, dir string) (*storage.Stores, func()) {
	t.Helper()
	d, err := storage.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := d.OpenStores(storage.Identity{Stores: true}, storage.NewGuard(time.Minute, func(err error) { t.Error(err) }), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	return s, func() {
		if err := errors.Join(s.Close(), d.Close()); err != nil {
			t.Error(err)
		}
	}
}

// addNewerSnapshot adds an intact snapshot in the format of a newer version.
func addNewerSnapshot(t *testing.T, dir, newest string) {
	t.Helper()
	state, err := os.ReadFile(filepath.Join(newest, "state.bin"))
	if err != nil {
		t.Fatal(err)
	}
	state[8]++ // the format version, after the magic number
	s, done := openStores(t, dir)
	defer done()
	list, err := s.Snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("s1")
	defer transport.Close()
	sink, err := s.Snapshots.Create(list[0].Version, last, list[0].Term, list[0].Configuration, list[0].ConfigurationIndex, transport)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := bytes.NewReader(state).WriteTo(sink); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
}

// compactLog deletes the log up to the newest snapshot.
func compactLog(t *testing.T, dir string) {
	t.Helper()
	s, done := openStores(t, dir)
	defer done()
	list, err := s.Snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	first, err := s.Log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Log.DeleteRange(first, list[0].Index); err != nil {
		t.Fatal(err)
	}
}

// However the newest snapshot is corrupted, an older one and the log restore everything. If the log
// does not reach back far enough, the server fails with a hint.
func TestDisk_FallsBackToOlderSnapshot(t *testing.T) {
	const placed = 9
	whole := twoSnapshots(t, placed)
	found, err := filepath.Glob(filepath.Join(whole, "snapshots", "*-*-*"))
	if err != nil || len(found) != 2 {
		t.Fatalf("%v, %v: want two snapshots", found, err)
	}
	newest := func(dir string) string { return filepath.Join(dir, "snapshots", filepath.Base(found[1])) }
	truncate := func(name string, part int64) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			path := filepath.Join(newest(dir), name)
			info, err := os.Stat(path)
			if err == nil {
				err = os.Truncate(path, info.Size()*part/3)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	flip := func(name string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			path := filepath.Join(newest(dir), name)
			b, err := os.ReadFile(path)
			if err == nil {
				b[len(b)/2] ^= 4
				err = os.WriteFile(path, b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, tt := range []struct {
		name   string
		damage func(t *testing.T, dir string)
		says   string // the hint, if the log does not reach back
	}{
		{"empty", truncate("state.bin", 0), "empty --data-dir"},
		{"cut", truncate("state.bin", 2), "empty --data-dir"},
		{"flipped", flip("state.bin"), "empty --data-dir"},
		{"record cut", truncate("meta.json", 2), "empty --data-dir"},
		{"record flipped", flip("meta.json"), "empty --data-dir"},
		{"seal flipped", flip("meta.crc"), "empty --data-dir"},
		{"newer version", func(t *testing.T, dir string) { addNewerSnapshot(t, dir, newest(dir)) }, "the version of berth that wrote"},
	} {
		dir := copyDir(t, whole)
		tt.damage(t, dir)
		if err := startCorrupt(t, tt.name, dir, placed); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}

		dir = copyDir(t, whole)
		compactLog(t, dir)
		if err := startCorrupt(t, tt.name+", before", dir, placed); err != nil {
			t.Fatalf("%s: before the damage: %v", tt.name, err)
		}
		tt.damage(t, dir)
		if tt.says != "empty --data-dir" { // this case was built from an intact snapshot; remove that now
			for _, b := range found {
				if err := os.RemoveAll(filepath.Join(dir, "snapshots", filepath.Base(b))); err != nil {
					t.Fatal(err)
				}
			}
		}
		err := startCorrupt(t, tt.name, dir, placed)
		if r, ok := errors.AsType[*raftnode.RefusedError](err); !ok || !strings.Contains(r.Next, tt.says) || !strings.Contains(err.Error(), "no intact snapshot reaches it") {
			t.Errorf("%s, with a log that does not reach back: %v, want the hint %q", tt.name, err, tt.says)
		}
	}
}

// brokenDisk makes one server's disk fail or stall.
type brokenDisk struct {
	mu     sync.Mutex
	server string // empty for none
	fail   error
	hang   chan struct{} // closed to end the stall
}

var errIO = errors.New("input/output error")

func (d *brokenDisk) change(config *raftnode.Config) {
	config.Seams.KeepProcess = false
	config.Seams.Write = func(what string) error {
		d.mu.Lock()
		fail, hang := d.fail, d.hang
		if d.server != config.Name || what == "write vote" { // hashicorp/raft panics if that write fails
			fail, hang = nil, nil
		}
		d.mu.Unlock()
		if hang != nil {
			<-hang
		}
		return fail
	}
}

func (d *brokenDisk) inject(server string, hangs bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.server = server
	if hangs {
		d.hang = make(chan struct{})
	} else {
		d.fail = errIO
	}
}

func (d *brokenDisk) repair() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hang != nil {
		close(d.hang)
	}
	d.server, d.fail, d.hang = "", nil, nil
}

// A disk that fails or stalls makes the server's process exit. The other servers continue, and the
// server can rejoin once the disk works again.
func TestDiskFailure_ExitsProcess(t *testing.T) {
	type end struct {
		code int
		at   time.Time
	}
	for _, tt := range []struct {
		name          string
		leads, hangs  bool
		after, within time.Duration
	}{
		{"follower's disk fails", false, false, 0, 0},
		{"leader's disk fails", true, false, 0, 0},
		{"follower's disk stalls", false, true, 5 * time.Second, 5 * time.Second},
		{"leader's disk stalls", true, true, 5 * time.Second, 5 * time.Second},
	} {
		d := &brokenDisk{}
		nodetest.WithCluster(t, 3, d.change, func(t *testing.T, c *raftnodetest.Cluster) {
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			victim := l
			if !tt.leads {
				victim = c.Others(l)[0]
			}
			ends := make(chan end, 10)
			defer raftnode.SetExit(func(code int) {
				ends <- end{code, time.Now()}
				c.Network.Reset(victim.Host) // as a process exit would
			})()
			defer d.repair()
			d.inject(victim.Name, tt.hangs)
			begin := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			written := make(chan error, 1)
			go func() { _, err := l.Node.FreshView(ctx); written <- err }() // a read writes a log entry
			var e end
			select {
			case e = <-ends:
			case <-time.After(time.Minute):
				t.Fatalf("%s: the server is still running", tt.name)
			}
			if took := e.at.Sub(begin); e.code != 70 || took < tt.after || took > tt.within+time.Second {
				t.Errorf("%s: exit status %d after %v, want 70 after %v", tt.name, e.code, took, tt.after)
			}
			d.repair()
			victim.Kill()
			if err := <-written; err != nil && !tt.leads {
				t.Errorf("%s: read on the healthy leader: %v", tt.name, err)
			}
			nodetest.Status(t, c, c.Leader(victim))
			if len(ends) != 0 {
				t.Errorf("%s: exit was called more than once", tt.name)
			}
			victim.Start()
			nodetest.AwaitConvergence(t, c, 3)
		})
	}
}

// With KeepProcess, a server whose disk fails returns the error and a hint.
func TestDiskFailure_KeepProcessReturnsError(t *testing.T) {
	d := &brokenDisk{}
	keep := func(c *raftnode.Config) { d.change(c); c.Seams.KeepProcess = true }
	nodetest.WithCluster(t, 3, keep, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		defer d.repair()
		d.inject(l.Name, false)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = l.Node.FreshView(ctx) // a read writes a log entry
		wantRefusal(t, l, raftnode.ErrDataDir, "check the disk of "+l.Dir)
		if err := l.Node.Wait(); !errors.Is(err, errIO) {
			t.Errorf("Wait: got %v, want the disk's error", err)
		}
		d.repair()
		l.Stop()
		nodetest.Status(t, c, c.Leader(l))
	})
}
