package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file causes the records of feature level 4. The member of a crash comes by itself.

// populateOffer places an identity on a member without a capacity.
func populateOffer(c *lookupclient.Client, round string) {
	name := "offered" + round
	must(c.Join(ctx, lookupclient.MemberConfig{Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{name: {}}}))
	_, _, err := c.Place(ctx, placement.Identity{Kind: name, Key: "kept"})
	check(err)
}

func populateCordon(c *lookupclient.Client, round string) {
	join(c, "cordoned"+round, map[string]lookupclient.Kind{"idle": {}})
	must(apiv1.NewMembersClient(c.Conn()).CordonMember(ctx, &apiv1.CordonMemberRequest{Name: "cordoned" + round}))
}

// populatePrefer saturates one of two members, so that the leader prefers the other.
func populatePrefer(c *lookupclient.Client, round string) {
	kind := "busy" + round
	join(c, "quick"+round, map[string]lookupclient.Kind{kind: {}})
	join(c, "saturated"+round, map[string]lookupclient.Kind{kind: {MaxActivating: 1, Activate: func(context.Context, *lookupclient.Activation) error {
		time.Sleep(200 * time.Millisecond)
		return nil
	}}})
	must(apiv1.NewKindsClient(c.Conn()).SetKind(ctx, &apiv1.SetKindRequest{Name: kind, ConfirmWithin: durationpb.New(2 * time.Second)}))
	var calls sync.WaitGroup
	for i := range 40 {
		calls.Go(func() { _, _, _ = c.Place(ctx, placement.Identity{Kind: kind, Key: fmt.Sprint(i)}) }) // some may be shed
		time.Sleep(20 * time.Millisecond)
	}
	calls.Wait()
}

// populateOutage replaces both members of a kind by one, before their leases have expired.
func populateOutage(c *lookupclient.Client, round string) {
	kind := "pair" + round
	kinds := map[string]lookupclient.Kind{kind: {}}
	must(c.SetKind(ctx, kind, lookupclient.KindUpdate{MinMembers: new(2)}))
	a, b := join(c, "expired-a"+round, kinds), join(c, "expired-b"+round, kinds)
	time.Sleep(500 * time.Millisecond) // the leader sees them respond
	a.Close()
	b.Close()
	time.Sleep(500 * time.Millisecond)
	join(c, "survivor"+round, kinds)
}
