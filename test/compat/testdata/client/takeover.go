package main

import (
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// The command runs a member that has a run record and owns cart/NAME, until it is killed.
func init() {
	commands["recorded"] = func(args []string) {
		c, name := open(args[0]), args[1]
		kinds := map[string]lookupclient.Kind{"cart": {}}
		must(c.Join(ctx, lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: kinds, RunDir: "run"}))
		_, _, err := c.Place(ctx, placement.Identity{Kind: "cart", Key: name})
		check(err)
		emit("placed")
		time.Sleep(timeout)
	}
}
