package main

import (
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// populateBalanced causes the records of feature level 6: a kind's settings, and a placement of an
// identity whose owner has left.
func populateBalanced(c *lookupclient.Client, round string) {
	kind := "balanced" + round
	settings := &apiv1.SetKindRequest{Name: kind, Strategy: "balanced", RebalanceBy: "requests"}
	must(apiv1.NewKindsClient(c.Conn()).SetKind(ctx, settings))
	kinds := map[string]lookupclient.Kind{kind: {}}
	id := placement.Identity{Kind: kind, Key: "displaced"}

	leaver := join(c, "leaver"+round, kinds)
	must(c.Resolve(ctx, id))
	join(c, "successor"+round, kinds)
	check(leaver.Leave(ctx))
	_, _, err := c.Place(ctx, id)
	check(err)
}
