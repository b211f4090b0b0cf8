package workload

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestWatcher_DiscardsPartialSnapshot(t *testing.T) {
	j := &memoryJournal{}
	s := watchStream{Watcher: &Watcher{Journal: j, Random: rand.New(rand.NewPCG(1, 1))}}
	for _, epoch := range []uint64{1, 2} {
		p := &apiv1.Placement{Kind: "cart", Key: "1", Phase: apiv1.Placement_SETTLED, Member: "m1", Epoch: epoch}
		s.update(lookupclient.Update{Reset: apiv1.WatchReset_BEHIND, Partial: true, Records: []*apiv1.WatchRecord{{Placement: p}}})
	}
	s.update(lookupclient.Update{Position: lookupclient.Position{Index: 9}})
	var epochs []uint64
	for _, e := range j.events {
		if e.Watch.What == history.WatchEntry {
			epochs = append(epochs, e.Watch.Epoch)
		}
	}
	if !slices.Equal(epochs, []uint64{2}) {
		t.Errorf("epochs in the snapshot = %v, want [2]", epochs)
	}
}
