package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// onDemandCount is the number of on-demand identities. Their kind settles as soon as
// it is placed, and members place and activate them, while a client keeps removing and moving
// them. These operations are not recorded; the history has only the owners' holds and writes.
const onDemandCount = 2

// OnDemandIdentities returns the identities of kind that members activate on demand.
func OnDemandIdentities(kind string) []placement.Identity {
	var list []placement.Identity
	for i := range onDemandCount {
		list = append(list, placement.Identity{Kind: kind, Key: fmt.Sprintf("summoned-%d", i)})
	}
	return list
}

func drawOnDemand(r *rand.Rand, kind string) placement.Identity {
	return OnDemandIdentities(kind)[r.IntN(onDemandCount)]
}

// ActivateOnDemand places a random on-demand identity, and sends it a request if m is its owner. It
// ignores errors; the owners' holds and writes show whether activations succeed.
func ActivateOnDemand(ctx context.Context, r *rand.Rand, c *lookupclient.Client, m *lookupclient.Member, kind string) {
	ctx, cancel := context.WithTimeout(ctx, onDemandTimeout(r))
	defer cancel()
	p, _, err := c.Place(ctx, drawOnDemand(r, kind))
	if err == nil && p.Incarnation == m.State().Incarnation {
		_ = m.Do(ctx, p.Identity, p.Epoch, func(context.Context, *lookupclient.Activation) error { return nil })
	}
}

// DisplaceOnDemand tries to take a random on-demand identity from its owner, by removing it or by
// moving it to one of members.
func DisplaceOnDemand(ctx context.Context, r *rand.Rand, c *lookupclient.Client, kind string, members []string) {
	ctx, cancel := context.WithTimeout(ctx, onDemandTimeout(r))
	defer cancel()
	if id := drawOnDemand(r, kind); r.IntN(3) == 0 {
		_, _ = c.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(members[r.IntN(len(members))])})
	} else {
		_ = c.Remove(ctx, id, 0, nil)
	}
}

func onDemandTimeout(r *rand.Rand) time.Duration {
	return time.Second + time.Duration(r.Int64N(int64(2*time.Second)))
}
