package raftnode_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// Two of three disks are lost. The third was up to date, so its snapshot and log hold every
// acknowledged write. A cluster restored from it has all of them, and issues larger epochs.
func TestReadState_RecoversFromLastDisk(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.SnapshotEntries = 8 }, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		time.Sleep(time.Second) // all servers register, which sets the feature level
		client, leave := joinHost(t, c)
		var before []lookupclient.Result
		for i := range 20 {
			before = append(before, nodetest.PlaceAll(t, client, nodetest.Files(i, i+1))...)
		}
		nodetest.AwaitConvergence(t, c, 3)
		want := c.Save()
		left := c.Servers[2]
		if _, err := raftnode.ReadState(left.Dir, nil); !errors.Is(err, storage.ErrInUse) {
			t.Errorf("ReadState of a running server: got %v, want ErrInUse", err)
		}
		for _, s := range c.Servers {
			s.Kill()
		}
		leave()
		read := 0
		v, err := raftnode.ReadState(left.Dir, func(n int) { read += n })
		if err != nil {
			t.Fatal(err)
		}
		if read == 0 {
			t.Error("ReadState read no snapshot")
		}
		if v.Index < want.Index || v.Term < want.Term || v.Cluster != want.Cluster {
			t.Errorf("got index %d in term %d of %+v, want at least %d in term %d of %+v", v.Index, v.Term, v.Cluster, want.Index, want.Term, want.Cluster)
		}
		c.Restore(v)
		c.Leader(nil)
		client, leave = joinHost(t, c)
		defer leave()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		now, err := client.LookupAll(ctx, nodetest.Files(0, 20))
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range now {
			if r.Err != nil || r.Placement.Epoch != before[i].Placement.Epoch {
				t.Errorf("placement %d: got %+v, want %+v", i, r, before[i])
			}
		}
		if r := nodetest.PlaceAll(t, client, nodetest.Files(20, 21))[0]; r.Placement.Epoch>>48 != 1 {
			t.Errorf("got epoch %#x, want one of generation 1", r.Placement.Epoch)
		}
	})
}

func TestReadState_EmptyDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, nil)
		defer c.Close()
		s := c.Add("s1") // it waits for the other servers forever
		if _, err := raftnode.ReadState(s.Dir, nil); !errors.Is(err, raftnode.ErrDataDir) || !errors.Is(err, storage.ErrIncomplete) {
			t.Errorf("an empty directory: got %v, want ErrDataDir and ErrIncomplete", err)
		}
		if left, err := os.ReadDir(s.Dir); err != nil || len(left) > 0 {
			t.Errorf("the directory has %v, %v, want it empty", left, err)
		}
	})
}

// If a newer version wrote the data, the error says so instead of reporting corruption.
func TestReadState_NewerVersion(t *testing.T) {
	whole := twoSnapshots(t, 3)
	for name, change := range map[string]func(dir string){
		"a command": func(dir string) {
			s, done := openStores(t, dir)
			defer done()
			last, err := s.Log.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			unknown := fsm.AppendEntry(nil, fsm.Batch{Term: 9}, [][]byte{{0xfa, 0x3f, 0}}) // field 1023, which is empty
			if err := s.Log.StoreLog(&raft.Log{Index: last + 1, Term: 9, Type: raft.LogCommand, Data: unknown}); err != nil {
				t.Fatal(err)
			}
		},
		"a snapshot": func(dir string) {
			compactLog(t, dir)
			made, err := filepath.Glob(filepath.Join(dir, "snapshots", "*-*-*"))
			if err != nil {
				t.Fatal(err)
			}
			addNewerSnapshot(t, dir, made[1])
			for _, older := range made {
				if err := os.RemoveAll(older); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		dir := copyDir(t, whole)
		change(dir)
		_, err := raftnode.ReadState(dir, nil)
		if r, ok := errors.AsType[*raftnode.RefusedError](err); !ok || !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(r.Next, "the version of berth that wrote") {
			t.Errorf("%s: got %v, want ErrDataDir with a hint about the version", name, err)
		}
	}
}

// If the log on the only remaining disk is corrupt, the error says where to find an older state.
func TestReadState_CorruptLogNamesSnapshots(t *testing.T) {
	dir := copyDir(t, twoSnapshots(t, 6))
	if err := os.Truncate(filepath.Join(dir, "log.db"), 5*4096); err != nil {
		t.Fatal(err)
	}
	_, err := raftnode.ReadState(dir, nil)
	if r, ok := errors.AsType[*raftnode.RefusedError](err); !ok || !strings.Contains(r.Next, "state.bin below "+filepath.Join(dir, "snapshots")) {
		t.Fatalf("got %v, want a hint that names the snapshots", err)
	}
	older, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	if err != nil || len(older) != 2 {
		t.Fatalf("got snapshots %v, %v, want 2", older, err)
	}
	b, err := os.ReadFile(older[1])
	if err != nil {
		t.Fatal(err)
	}
	v, err := snapshot.Decode(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := raftnode.Restore(raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(t.TempDir(), "new"), View: v}); err != nil {
		t.Error(err)
	}
}

// The disk of a lost machine may be mounted read-only elsewhere.
func TestReadState_ReadOnlyDisk(t *testing.T) {
	for _, cause := range []error{syscall.EROFS, syscall.EACCES} {
		var r *raftnode.RefusedError
		if err := raftnode.OfflineReadError("/mnt/s1", fmt.Errorf("open data directory: %w", cause)); !errors.As(err, &r) || !strings.Contains(r.Next, "read a copy of /mnt/s1") {
			t.Errorf("got %v, want a hint to read a copy", err)
		}
	}
}

// twoSnapshots returns the data directory of a single-server cluster, s1, with n placements. It has
// two snapshots, taken after one third and two thirds of them.
func twoSnapshots(t *testing.T, n int) string {
	t.Helper()
	dir := t.TempDir()
	nodetest.WithMember(t, 1, func(c *raftnode.Config) { c.DataDir = dir }, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		for i := range n {
			if _, _, err := client.Place(context.Background(), nodetest.File(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
			if i == n/3 || i == 2*n/3 {
				if err := c.Servers[0].Node.Group().TakeSnapshot(); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second) // hashicorp/raft names snapshots by the millisecond
			}
		}
	})
	return dir
}
