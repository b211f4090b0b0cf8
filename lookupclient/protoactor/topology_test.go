package protoactor

import (
	"strconv"
	"sync"
	"testing"

	"github.com/asynkron/protoactor-go/cluster"
	"github.com/asynkron/protoactor-go/remote"
)

// TestUnblockDuringGossip unblocks a member while gossip replaces the block list with a copy.
func TestUnblockDuringGossip(t *testing.T) {
	list := remote.NewBlockList()
	var departed []string
	for i := range 5000 { // so that a copy takes a while
		departed = append(departed, strconv.Itoa(i))
	}
	list.Block(departed...)
	for round := range 20 {
		list.Block("member")
		var gossip sync.WaitGroup
		gossip.Go(func() {
			for range 4 {
				list.Block()
			}
		})
		for unblock(list, cluster.Members{{Id: "member"}}) {
		}
		gossip.Wait()
		if list.IsBlocked("member") || list.Len() != len(departed) {
			t.Fatalf("round %d: blocked = %t among %d IDs, want false among %d", round, list.IsBlocked("member"), list.Len(), len(departed))
		}
	}
}
