package admincmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/backupdir"
	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/snapshot"
)

// writeBackup adds a backup that is named after the given second, and returns its path.
func writeBackup(t *testing.T, d backupdir.Dir, cluster snapshot.Cluster, second int, index uint64) string {
	t.Helper()
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(index, 1)
	e.SetCluster(cluster)
	var b bytes.Buffer
	path := d.PathFor(cluster.ID, time.Unix(int64(second), 0))
	if err := errors.Join(e.Publish().Encode(&b), os.WriteFile(path, b.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Three processes have each added a backup, and then prune in any order.
func TestBackupDir_ConcurrentSavesKeepNewest(t *testing.T) {
	for name, tt := range map[string]struct {
		indexes []uint64
		newest  int
	}{
		"busy cluster":  {[]uint64{5, 6, 7}, 2},
		"idle cluster":  {[]uint64{5, 5, 5}, 2},
		"clocks differ": {[]uint64{7, 6, 5}, 0},
	} {
		for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			d := backupdir.Dir(t.TempDir())
			var saved []string
			for second, index := range tt.indexes {
				saved = append(saved, writeBackup(t, d, snapshot.Cluster{ID: "c"}, second, index))
			}
			for _, i := range order {
				if err := d.Prune(saved[i], 1); err != nil {
					t.Fatal(err)
				}
				if got, err := d.Newest(); got != saved[tt.newest] {
					t.Fatalf("%s, order %v: got the newest backup %q (%v), want %q", name, order, got, err, saved[tt.newest])
				}
			}
			if left, _ := os.ReadDir(string(d)); len(left) != 1 {
				t.Errorf("%s, order %v: got %v, want one backup", name, order, left)
			}
		}
	}
}

func TestRestore_UsesNeighbors(t *testing.T) {
	d := backupdir.Dir(t.TempDir())
	old := writeBackup(t, d, snapshot.Cluster{ID: "old", FeatureLevel: 1}, 0, 5)
	writeBackup(t, d, snapshot.Cluster{ID: "new", Generation: 30003}, 1, 5)
	restore := func(path string, dryRun bool) (string, error) {
		var out strings.Builder
		r := restoreCmd{App: &cli.App{Out: &out, Err: &out, Printer: output.Printer{Format: output.Table, Out: &out}}}
		r.config = raftnode.RestoreConfig{Name: "s1", DataDir: t.TempDir(), DryRun: dryRun}
		err := r.run([]string{path})
		return out.String(), err
	}
	for i, want := range []int{30004, 30004, 30005} {
		if got, err := restore(old, i == 0); !strings.Contains(got, fmt.Sprintf("generation %d\n", want)) {
			t.Errorf("restore %d: got %s (%v), want generation %d", i, got, err, want)
		}
	}
	if err := os.Truncate(writeBackup(t, d, snapshot.Cluster{ID: "old"}, 2, 6), 10); err != nil {
		t.Fatal(err)
	}
	_, err := restore(string(d), true)
	if e, ok := errors.AsType[*cli.ExitError](err); !ok || !strings.Contains(e.Hint, old) {
		t.Errorf("truncated backup: got %#v, want a hint that names %s", err, old)
	}
}

// The old cluster's members rely on its latest lease, whichever backup is restored.
func TestRestore_AwaitsLaterLease(t *testing.T) {
	const second, minute = uint64(time.Second), uint64(time.Minute)
	for name, tt := range map[string]struct {
		later []snapshot.Cluster // in the order of their indexes
		want  time.Duration
	}{
		"no later backup":    {nil, 5 * time.Second},
		"raised":             {[]snapshot.Cluster{{MaxMemberTTL: minute}}, time.Minute},
		"longer read lease":  {[]snapshot.Cluster{{MaxMemberTTL: second, MaxReadLease: minute}}, time.Minute},
		"lowered":            {[]snapshot.Cluster{{MaxMemberTTL: second}}, 5 * time.Second},
		"raised and lowered": {[]snapshot.Cluster{{MaxMemberTTL: minute}, {MaxMemberTTL: 10 * second}}, 10 * time.Second},
		"unrelated cluster":  {[]snapshot.Cluster{{MaxMemberTTL: minute}, {Seed: 2, MaxMemberTTL: 2 * minute}}, time.Minute},
	} {
		d := backupdir.Dir(t.TempDir())
		old := writeBackup(t, d, snapshot.Cluster{ID: "old", FeatureLevel: 1, MaxMemberTTL: 5 * second}, 0, 5)
		for i, cluster := range tt.later {
			cluster.ID = fmt.Sprint("later", cluster.Seed)
			writeBackup(t, d, cluster, 1+i, uint64(6+i))
		}
		var out strings.Builder
		r := restoreCmd{App: &cli.App{Out: &out, Err: &out, Printer: output.Printer{Format: output.Table, Out: &out}}}
		r.config = raftnode.RestoreConfig{Name: "s1", DataDir: t.TempDir(), DryRun: true}
		if err := r.run([]string{old}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := time.Duration(r.config.View.Cluster.MaxMemberTTL); got != tt.want {
			t.Errorf("%s: the first server waits for leases of %v, want %v", name, got, tt.want)
		}
	}
}

// The servers have lost their disks and formed an empty cluster, whose backup is the newest.
func TestRestore_RefusesUnrelatedClusters(t *testing.T) {
	d := backupdir.Dir(t.TempDir())
	lost := writeBackup(t, d, snapshot.Cluster{ID: "lost", Seed: 1}, 0, 500)
	empty := writeBackup(t, d, snapshot.Cluster{ID: "empty", Seed: 2}, 1, 5)
	restore := func(path string) error {
		var out strings.Builder
		r := restoreCmd{App: &cli.App{Out: &out, Err: &out, Printer: output.Printer{Format: output.Table, Out: &out}}}
		r.config = raftnode.RestoreConfig{Name: "s1", DataDir: t.TempDir()}
		return r.run([]string{path})
	}
	err := restore(string(d))
	if e, ok := errors.AsType[*cli.ExitError](err); !ok || e.Status != cli.ExitUsage || !strings.Contains(e.Error(), lost+"\n"+empty) {
		t.Errorf("got %v, want a usage error that names both backups", err)
	}
	if err := restore(lost); err != nil {
		t.Errorf("restore of a named file: %v", err)
	}
}
