package fsm_test

import (
	"fmt"
	"log"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// A machine applies a log in which a member joins, gets a cart, and confirms it.
func Example() {
	const term = 1
	machine := fsm.New(snapshot.Empty())
	var index uint64
	apply := func(entry []byte) *fsm.Output {
		index++
		out, err := machine.Apply(index, term, entry)
		if err != nil {
			log.Fatal(err) // a server must stop, or its state would diverge
		}
		return out
	}
	// A leader puts many commands into one entry. Here, each has its own.
	execute := func(body fsm.Body) fsm.Result {
		command, err := fsm.Encode(fsm.Command{Body: body})
		if err != nil {
			log.Fatal(err)
		}
		return apply(fsm.AppendEntry(nil, fsm.Batch{Term: term}, [][]byte{command})).Results[0]
	}

	apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "example", ReadLease: uint64(3 * time.Second), MemberTTL: uint64(5 * time.Second)}))
	member := placement.Member{ID: "shop-1", Address: "10.0.0.7:8080", Kinds: []string{"cart"}}
	member.Normalize()
	joined := execute(&fsm.Join{Member: member})

	cart := placement.Identity{Kind: "cart", Key: "42"}
	placed := execute(&fsm.Place{Identity: cart})
	before := machine.Publish()
	execute(&fsm.Confirm{Identity: cart, Incarnation: joined.Incarnation, Epoch: placed.Entry.Epoch})
	after := machine.Publish()

	// A published view never changes, so readers need no lock.
	for _, view := range []*snapshot.View{before, after} {
		entry, owner := view.Lookup(cart)
		fmt.Println("index", view.Index, cart, entry.Phase, "on", owner.ID)
	}
	// Output:
	// index 3 cart/42 pending on shop-1
	// index 4 cart/42 settled on shop-1
}
