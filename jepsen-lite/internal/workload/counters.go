package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// counterCount is the number of counters that a client places and moves.
	counterCount = 4
	// alwaysOnPerMember is a member's share of the always-on counters. The rebalancer tolerates a
	// deviation of one, so it leaves no member without any.
	alwaysOnPerMember = 2
	// rebalanceHoldBack is short, so that the rebalancer also acts between faults.
	rebalanceHoldBack = 500 * time.Millisecond
)

// alwaysOnCounters returns the counters that only the cluster places and moves.
func alwaysOnCounters(members int) (list []placement.Identity) {
	for i := range alwaysOnPerMember * members {
		list = append(list, placement.Identity{Kind: history.AlwaysOnKind, Key: fmt.Sprint(i + 1)})
	}
	return list
}

// SetUpCounters places the always-on counters for a number of members, and switches on the
// rebalancer for them. It is idempotent.
func SetUpCounters(ctx context.Context, c *lookupclient.Client, members int) error {
	rebalancer := &apiv1.SetRebalancerRequest{HoldBack: durationpb.New(rebalanceHoldBack)}
	if _, err := apiv1.NewRebalancerClient(c.Conn()).SetRebalancer(ctx, rebalancer); err != nil {
		return err
	}
	alwaysOn := &apiv1.SetKindRequest{Name: history.AlwaysOnKind, Rebalance: new(true)}
	if _, err := apiv1.NewKindsClient(c.Conn()).SetKind(ctx, alwaysOn); err != nil {
		return err
	}
	results, err := c.PlaceAllWith(ctx, alwaysOnCounters(members), lookupclient.PlaceOptions{Keep: true})
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return err
}

// ShuffleCounter places a random counter, or moves it to one of members. The call is not recorded;
// the history has only the owners' holds and writes.
func ShuffleCounter(ctx context.Context, r *rand.Rand, c *lookupclient.Client, members []string) {
	ctx, cancel := context.WithTimeout(ctx, onDemandTimeout(r))
	defer cancel()
	id := placement.Identity{Kind: history.CounterKind, Key: fmt.Sprint(r.IntN(counterCount) + 1)}
	if _, created, err := c.Place(ctx, id); err == nil && !created && r.IntN(2) == 0 {
		_, _ = c.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(members[r.IntN(len(members))])})
	}
}
