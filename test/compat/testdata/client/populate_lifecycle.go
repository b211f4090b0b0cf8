package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file causes the records of feature level 3. Those of level 2 come with TLS.

func populateKept(c *lookupclient.Client, round string) {
	kind := "singleton" + round
	join(c, "keeper"+round, map[string]lookupclient.Kind{kind: {}})
	place := func(key string, near placement.Near) {
		_, _, err := c.PlaceWith(ctx, placement.Identity{Kind: kind, Key: key}, lookupclient.PlaceOptions{Keep: true, Near: near})
		check(err)
	}
	place("by-label", placement.Near{Label: placement.Label{Name: "zone", Value: "a"}})

	// The leader places this one again after its first owner has left.
	first := join(c, "first"+round, map[string]lookupclient.Kind{kind: {}})
	must(c.SetKind(ctx, kind, lookupclient.KindUpdate{Strategy: "prefer-local"}))
	place("by-member", placement.Near{Member: placement.MemberID("first" + round)})
	check(first.Leave(ctx))
	await("the kept identity", func() bool {
		_, err := c.Lookup(ctx, placement.Identity{Kind: kind, Key: "by-member"})
		return err == nil
	})

	must(c.SetKind(ctx, "waiting"+round, lookupclient.KindUpdate{MinMembers: new(3)}))
}

// populateOutdatedRemove removes an always-on identity with the epoch of an owner that has left. Below
// feature level 4, the identity is then no longer always on.
func populateOutdatedRemove(c *lookupclient.Client, round string) {
	id := placement.Identity{Kind: "orphan" + round, Key: "kept"}
	owner := join(c, "departed"+round, map[string]lookupclient.Kind{id.Kind: {}})
	p, _, err := c.PlaceWith(ctx, id, lookupclient.PlaceOptions{Keep: true})
	check(err)
	check(owner.Leave(ctx))
	remove := &apiv1.RemoveRequest{Kind: id.Kind, Key: id.Key, Epoch: uint64(p.Epoch)}
	_, _ = apiv1.NewPlacementsClient(c.Conn()).Remove(ctx, remove) // the result depends on the level
}

func populateRebalancer(c *lookupclient.Client, round string) {
	kinds, rebalancer := apiv1.NewKindsClient(c.Conn()), apiv1.NewRebalancerClient(c.Conn())
	for _, on := range []bool{false, true} {
		must(kinds.SetKind(ctx, &apiv1.SetKindRequest{Name: "rebalanced" + round, Rebalance: &on}))
	}
	must(rebalancer.SetRebalancer(ctx, &apiv1.SetRebalancerRequest{Paused: new(false), HoldBack: durationpb.New(0)}))
	must(rebalancer.SetRebalancer(ctx, &apiv1.SetRebalancerRequest{
		Paused: new(true), Rate: new(uint32(20)), AtOnce: new(uint32(8)), Within: new(uint32(30)), HoldBack: durationpb.New(time.Hour),
	}))
}

// populateUnhealthy places identities until the leader skips the member that cannot activate them.
func populateUnhealthy(c *lookupclient.Client, round string) {
	kind := "fragile" + round
	join(c, "healthy"+round, map[string]lookupclient.Kind{kind: {}})
	join(c, "unhealthy"+round, map[string]lookupclient.Kind{kind: {
		Activate: func(context.Context, *lookupclient.Activation) error { return errors.New("disk full") },
	}})
	n := 0
	await("an unhealthy member", func() bool {
		n++
		_, _, err := c.Place(ctx, placement.Identity{Kind: kind, Key: fmt.Sprint(n)})
		check(err)
		list := must(apiv1.NewMembersClient(c.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{}))
		return slices.ContainsFunc(list.Members, func(m *apiv1.Member) bool { return slices.Contains(m.UnhealthyKinds, kind) })
	})
}
