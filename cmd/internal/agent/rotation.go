package agent

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/routes"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// A key rotation is a request that has a key and creates another, such as a login. Only the first key's
// owner can take the second, and the cluster places nothing on a full or cordoned member. So the
// agent reserves room for rotations, and delays its cordon.

const (
	// roomTimeout is how long a new key waits for the release of replaced ones.
	roomTimeout = 3 * time.Second
	// releaseCommitTime is about how long the leader takes to apply a release.
	releaseCommitTime = 10 * time.Millisecond
)

// rotationReserve returns the part of the capacity that requests without a key may not use.
func rotationReserve(t *routes.Table, capacity int) int {
	if capacity < 2 || !t.HasRotations() {
		return 0
	}
	return max(1, capacity/10)
}

// awaitRoom waits until member has room for a key, or for roomTimeout. The caller must call finish
// after the placement, which reports the error if there is no room.
func (c *creator) awaitRoom(ctx context.Context, member *lookupclient.Member) (finish func()) {
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	for {
		finish, ok := c.keys.Reserve(ctx, keys.ForPlacement)
		if !ok {
			return func() {}
		}
		if ctx.Err() != nil || c.leaderSeesRoom(ctx, member.State().Incarnation) {
			return finish
		}
		finish()
		ctxtime.Sleep(ctx, releaseCommitTime)
	}
}

// leaderSeesRoom reports whether the leader has room for all reserved placements. It counts a released
// key until the release has committed, of which the table gets no signal. If the leader cannot be
// queried, the placement reports the error.
func (c *creator) leaderSeesRoom(ctx context.Context, incarnation placement.Incarnation) bool {
	capacity := int(c.config.Member.Capacity)
	if capacity == 0 {
		return true
	}
	keysMax := capacity - c.keys.Placements()
	req := &apiv1.ListMembersRequest{Name: string(c.config.Member.Name)}
	list, _ := apiv1.NewMembersClient(c.client.Conn()).ListMembers(ctx, req)
	return !slices.ContainsFunc(list.GetMembers(), func(m *apiv1.Member) bool {
		return m.Incarnation == uint64(incarnation) && int(m.Settled+m.Pending) > keysMax
	})
}
