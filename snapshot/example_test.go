package snapshot_test

import (
	"fmt"
	"log"
	"os"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// A program queries a file of "berth snapshot save", without a cluster.
func Example() {
	file, err := os.Open("testdata/format1.berth")
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	view, err := snapshot.Decode(file) // it verifies the checksums
	if err != nil {
		log.Fatal(err)
	}

	settled, pending := view.Count()
	fmt.Println(settled, "settled and", pending, "pending")

	entry, owner := view.Lookup(placement.Identity{Kind: "room", Key: "key-37/日本"})
	fmt.Println(entry.Phase, "on", owner.ID, "with epoch", entry.Epoch)

	rooms := 0
	for p := range view.Placements() {
		if p.Identity.Kind == "room" && p.Owner == owner {
			rooms++
		}
	}
	fmt.Println(owner.ID, "has", rooms, "rooms")
	// Output:
	// 68 settled and 68 pending
	// settled on m2 with epoch 562949953572901
	// m2 has 17 rooms
}
