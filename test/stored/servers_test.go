package stored

import (
	"os"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// The members are gone. These settings keep their placements until the views are checked.
var keepPlacements = []string{"--member-ttl=1h", "--activation-timeout=1h", "--history-mib=1"}

// The views of a data directory have the digest of the state to which its log replays.
func TestFiles(t *testing.T) {
	forEachRelease(t, "0.1.0", func(t *testing.T, r release) {
		l, views := r.open(t)
		checkViews(l, views.Offline)
	})
}

func TestCluster(t *testing.T) {
	forEachRelease(t, "0.1.0", func(t *testing.T, r release) {
		l, views := r.open(t)
		serve(l, 3)
		checkViews(l, views.Cluster)
	})
}

func TestHistoryAndEvents(t *testing.T) {
	forEachRelease(t, "0.1.0", func(t *testing.T, r release) {
		l, views := r.open(t)
		must(t, os.RemoveAll(l.Path("s1")))
		must(t, os.Rename(l.Path("single/s1"), l.Path("s1")))
		serve(l, 1)
		checkViews(l, views.Single)
	})
}

func TestRestore(t *testing.T) {
	forEachRelease(t, "0.1.0", func(t *testing.T, r release) {
		l, _ := r.open(t)
		runJSON(l, "snapshot", "restore", "saved.berth", "--name=s1", "--data-dir=restored")
		runJSON(l, "snapshot", "save", "restored.berth", "--data-dir=restored")
		for _, records := range []string{"kind", "block", "alarm"} {
			saved := runJSON(l, records, "list", "--snapshot=saved.berth")
			checkViews(l, []view{{Args: []string{records, "list", "--snapshot=restored.berth"}, Output: saved}})
		}
	})
}

// Each level's rules are tested only if some log still has that level.
func TestEveryLevelIsFrozen(t *testing.T) {
	t.Parallel()
	for _, want := range []struct {
		release release
		dir     string
		level   float64
	}{
		{"0.1.0", "s1", 1}, {"0.2.0", "single/s1", 2}, {"0.2.0", "s1", 3},
		{"0.3.0", "s1", 4}, {"0.4.0", "s1", 5}, {"0.9.0", "s1", 6}, {"0.14.0", "s1", 7}, {"0.15.0", "s1", 8},
	} {
		l, _ := want.release.open(t)
		args := []string{"snapshot", "save", "level.berth", "--data-dir", want.dir}
		checkViews(l, []view{{Args: args, Output: map[string]any{"featureLevel": want.level}}})
	}
}

func serve(l *proctest.Lab, servers int) {
	for _, s := range l.StartServers(servers, keepPlacements...) {
		s.AwaitReady()
	}
}
