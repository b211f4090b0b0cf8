package admincmd

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/berth/berth/snapshot"
)

// writeBackup adds a backup that is named after the given second, and returns its path.
func writeBackup(t *testing.T, d backupDir, cluster snapshot.Cluster, second int, index uint64) string {
	t.Helper()
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(index, 1)
	e.SetCluster(cluster)
	var b bytes.Buffer
	path := d.pathFor(cluster.ID, time.Unix(int64(second), 0))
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
			d := backupDir(t.TempDir())
			var saved []string
			for second, index := range tt.indexes {
				saved = append(saved, writeBackup(t, d, snapshot.Cluster{ID: "c"}, second, index))
			}
			for _, i := range order {
				if _, err := d.prune(saved[i], 1); err != nil {
					t.Fatal(err)
				}
				if got, err := d.newest(); got != saved[tt.newest] {
					t.Fatalf("%s, order %v: got the newest backup %q (%v), want %q", name, order, got, err, saved[tt.newest])
				}
			}
			if left, _ := d.names(); len(left) != 1 {
				t.Errorf("%s, order %v: got %q, want one backup", name, order, left)
			}
		}
	}
}
