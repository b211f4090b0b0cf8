package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

var populateSteps = []func(c *lookupclient.Client, round string){
	populateMembers, populatePlacements, populateRelapse, populateLocks,
	populateAlarms, populateKept, populateOutdatedRemove, populateRebalancer,
	populateOffer, populateCordon, populatePrefer, populateOutage, populateBalanced, populatePinned,
	populateUnhealthy, // last, because the member is unhealthy only for some seconds
}

// populate causes every command that a client can cause, and leaves every kind of record in the
// state. All names end in round. Its members run until standard input is closed.
func populate(c *lookupclient.Client, round string) {
	for _, step := range populateSteps {
		step(c, round)
	}
	emit("ready")
	must(io.Copy(io.Discard, os.Stdin))
}

func populateMembers(c *lookupclient.Client, round string) {
	members, blocks := apiv1.NewMembersClient(c.Conn()), apiv1.NewBlocksClient(c.Conn())
	idle := map[string]lookupclient.Kind{"idle": {}}
	check(join(c, "left"+round, idle).Leave(ctx))
	join(c, "drained"+round, idle)
	must(members.DrainMember(ctx, &apiv1.DrainMemberRequest{Name: "drained" + round, Rate: 10}))
	must(blocks.Block(ctx, &apiv1.BlockRequest{Member: "blocked" + round, Reason: "why", By: "me"}))
	must(blocks.Block(ctx, &apiv1.BlockRequest{Kind: "idle", Key: round, Lasts: durationpb.New(time.Hour)}))
	must(blocks.Block(ctx, &apiv1.BlockRequest{Member: "unblocked"}))
	must(blocks.Unblock(ctx, &apiv1.UnblockRequest{Member: "unblocked"}))
	join(c, "expired"+round, idle).Close() // expires later
}

func populatePlacements(c *lookupclient.Client, round string) {
	id := func(kind, key string) placement.Identity { return placement.Identity{Kind: kind + round, Key: key} }
	place := func(id placement.Identity) lookupclient.Placement {
		p, _, err := c.Place(ctx, id)
		check(err)
		return p
	}
	activating, crashed := make(chan bool, 100), make(chan bool, 100)
	kinds := map[string]lookupclient.Kind{
		"cart" + round:  {},
		"stuck" + round: {Run: func(*lookupclient.Activation) { select {} }},
		"crash" + round: {Run: func(a *lookupclient.Activation) { a.Fail(errors.New("crash")); crashed <- true }},
		"fail" + round:  {Activate: func(context.Context, *lookupclient.Activation) error { return errors.New("no") }},
		"slow" + round: {Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
			activating <- true
			<-ctx.Done()
			return ctx.Err()
		}},
	}
	join(c, "a"+round, kinds)
	join(c, "b"+round, kinds)
	capacity := uint32(1000)
	must(apiv1.NewKindsClient(c.Conn()).SetKind(ctx, &apiv1.SetKindRequest{
		Name: "cart" + round, Strategy: "least-loaded", Attempts: 2, Require: map[string]string{"zone": "a"},
		MemberCapacity: &capacity, ConfirmWithin: durationpb.New(time.Minute),
	}))
	for i := range 10 {
		place(id("cart", fmt.Sprint("kept/käse/", i)))
		place(id("cart", fmt.Sprintf("123e4567-e89b-42d3-a456-%012d", i))) // stored packed
	}
	placements := apiv1.NewPlacementsClient(c.Conn())
	must(placements.Remove(ctx, &apiv1.RemoveRequest{Kind: "cart" + round, Key: "123e4567-e89b-42d3-a456-000000000000"}))

	// The owner never stops this one, so the move stays in progress.
	to := "a" + round
	if string(place(id("stuck", "kept")).Member) == to {
		to = "b" + round
	}
	must(placements.Move(ctx, &apiv1.MoveRequest{Kind: "stuck" + round, Key: "kept", To: to, Wait: durationpb.New(time.Millisecond)}))

	if _, _, err := c.Place(ctx, id("fail", "1")); err == nil {
		check(errors.New("an activation that fails was placed"))
	}
	go c.Place(ctx, id("crash", "1")) // the response may come before or after the crash
	go c.Place(ctx, id("slow", "1"))  // stays pending
	<-crashed
	<-activating
}

// populateRelapse places an identity again after its crash. From feature level 4 on, that chooses
// another member, so the log replays to this state only with the rules of its own level.
func populateRelapse(c *lookupclient.Client, round string) {
	id := placement.Identity{Kind: "relapse" + round, Key: "kept"}
	var runs atomic.Int32
	kinds := map[string]lookupclient.Kind{id.Kind: {Run: func(a *lookupclient.Activation) {
		if runs.Add(1) == 1 {
			a.Fail(errors.New("crash"))
			return
		}
		<-a.Context().Done()
	}}}
	join(c, "relapse-a"+round, kinds)
	join(c, "relapse-b"+round, kinds)
	await("the placement after a crash", func() bool {
		_, _, err := c.Place(ctx, id)
		return err == nil && runs.Load() > 1
	})
}

func populateLocks(c *lookupclient.Client, round string) {
	locks := apiv1.NewLocksClient(c.Conn())
	second, long := durationpb.New(time.Second), durationpb.New(5*time.Minute)
	acquire := func(r *apiv1.AcquireLockRequest) *apiv1.AcquireLockResponse {
		r.Name, r.Holder = r.Name+round, "holder"
		return must(locks.AcquireLock(ctx, r))
	}
	acquire(&apiv1.AcquireLockRequest{Name: "shared", Ttl: long, Mode: apiv1.LockMode_SHARED})
	acquire(&apiv1.AcquireLockRequest{Name: "semaphore", Ttl: long, Mode: apiv1.LockMode_SEMAPHORE, Permits: 2})
	broken := acquire(&apiv1.AcquireLockRequest{Name: "broken", Ttl: long, Delay: long})
	must(locks.BreakLock(ctx, &apiv1.BreakLockRequest{Name: broken.Name, Token: broken.Token}))

	// The second claim is granted after the first one's session has expired and its delay has passed.
	acquire(&apiv1.AcquireLockRequest{Name: "expires", Ttl: second, Delay: durationpb.New(100 * time.Millisecond)})
	s := must(c.OpenSession(ctx, lookupclient.SessionConfig{Holder: "holder", Owner: "owner"}))
	check(must(s.Acquire(ctx, "expires"+round, lookupclient.LockOptions{})).Release(ctx))
	check(s.Close(ctx))
}
