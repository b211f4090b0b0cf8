package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// summonedCount is the number of on-demand ("summoned") identities. Their kind settles as soon as
// it is placed, and members place them by activating them, while a client keeps removing and moving
// them. These operations are not recorded; the history has only the owners' holds and writes.
const summonedCount = 2

// Summoned returns the identities of kind that members activate on demand.
func Summoned(kind string) []placement.Identity {
	var list []placement.Identity
	for i := range summonedCount {
		list = append(list, placement.Identity{Kind: kind, Key: fmt.Sprintf("summoned-%d", i)})
	}
	return list
}

func drawSummoned(r *rand.Rand, kind string) placement.Identity {
	return Summoned(kind)[r.IntN(summonedCount)]
}

// Summon tries to activate a random on-demand identity on m. It ignores errors; the owners' holds
// and writes show whether activations succeed.
func Summon(ctx context.Context, r *rand.Rand, m *lookupclient.Member, kind string) {
	ctx, cancel := context.WithTimeout(ctx, summonTimeout(r))
	defer cancel()
	//lint:ignore SA1019 released programs call it, so the fault tests cover it.
	_, _ = m.Activate(ctx, drawSummoned(r, kind))
}

// Dismiss tries to take a random on-demand identity from its owner, by removing it or by moving it
// to one of members.
func Dismiss(ctx context.Context, r *rand.Rand, c *lookupclient.Client, kind string, members []string) {
	ctx, cancel := context.WithTimeout(ctx, summonTimeout(r))
	defer cancel()
	if id := drawSummoned(r, kind); r.IntN(3) == 0 {
		_, _ = c.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(members[r.IntN(len(members))])})
	} else {
		_ = c.Remove(ctx, id, 0, nil)
	}
}

func summonTimeout(r *rand.Rand) time.Duration {
	return time.Second + time.Duration(r.Int64N(int64(2*time.Second)))
}
