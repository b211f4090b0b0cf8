package raftnode_test

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/snapshot"
)

// backupOfGeneration returns the state of a cluster that has begun a generation.
func backupOfGeneration(generation uint16) *snapshot.View {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetPosition(9, 1)
	e.SetCluster(snapshot.Cluster{ID: "C", Generation: generation})
	return e.Publish()
}

// epochAfter returns an epoch that a cluster issues once it has added entries to the log of v.
func epochAfter(v *snapshot.View, entries uint64) placement.Epoch {
	return placement.MakeEpoch(v.Cluster.Generation, v.Index+entries-v.Cluster.EpochBase, 0)
}

// restoreNow returns the state that a restore of file would create.
func restoreNow(t *testing.T, file *snapshot.View) (*snapshot.View, error) {
	return raftnode.Restore(raftnode.RestoreConfig{Name: "s1", DataDir: filepath.Join(t.TempDir(), "s1"), View: file, DryRun: true})
}

// Nothing tells the second restore of the first, whose cluster was as busy as any can be.
func TestRestore_SecondHasLargerEpochs(t *testing.T) {
	const entriesPerSecond = 100_000
	for _, chained := range []int{0, 1, 5} {
		for _, pause := range []time.Duration{time.Second, time.Hour, 12 * time.Hour, 30 * time.Hour, 60 * time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.Date(2027, 3, 1, 23, 59, 59, 5e8, time.UTC)))
				file := backupOfGeneration(0)
				for range chained {
					file = nodetest.Must(restoreNow(t, file))
				}
				first := nodetest.Must(restoreNow(t, file))
				time.Sleep(pause)
				second := nodetest.Must(restoreNow(t, file))

				issued := epochAfter(first, uint64(pause.Seconds())*entriesPerSecond)
				if next := epochAfter(second, 1); next <= issued {
					t.Errorf("%d earlier restores, and a pause of %v: got the epoch %d, want one above %d", chained, pause, next, issued)
				}
			})
		}
	}
}

func TestRestore_ClockNeverLowersGeneration(t *testing.T) {
	for _, generation := range []uint16{30_000, fsm.GenerationMaxSQL, fsm.GenerationMax - 1} {
		v := nodetest.Must(restoreNow(t, backupOfGeneration(generation)))
		if got := v.Cluster.Generation; got != generation+1 {
			t.Errorf("got generation %d, want %d", got, generation+1)
		}
	}
}

func TestRestore_RejectsAbsurdClock(t *testing.T) {
	for year, want := range map[int]error{2000: raftnode.ErrClock, 2026: nil, 2065: nil, 2099: raftnode.ErrClock} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(time.Date(year, 12, 31, 0, 0, 0, 0, time.UTC)))
			v, err := restoreNow(t, backupOfGeneration(0))
			if !errors.Is(err, want) {
				t.Fatalf("in %d: got %v, want %v", year, err, want)
			}
			if err == nil && v.Cluster.Generation > fsm.GenerationMaxSQL {
				t.Errorf("in %d: got generation %d, want one that fits into a BIGINT", year, v.Cluster.Generation)
			}
		})
	}
}
