package main

import (
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// populatePinned causes the records of feature level 7: a member places an identity on itself.
func populatePinned(c *lookupclient.Client, round string) {
	kind := "pinned" + round
	creator := join(c, "creator"+round, map[string]lookupclient.Kind{kind: {}})
	_, _, err := creator.Place(ctx, placement.Identity{Kind: kind, Key: "kept"})
	check(err)
}
