package agent

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/cmd/internal/agent/routes"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// A key rotation is a request that has a key and creates another, such as a login. Only the first key's
// owner can take the second, and the cluster places nothing on a full or cordoned member. So the
// agent reserves room for rotations, and delays its cordon.

// roomTimeout is how long a new key waits for the release of replaced ones.
const roomTimeout, roomRetryDelay = 3 * time.Second, 10 * time.Millisecond

// rotationReserve returns the part of the capacity that requests without a key may not use.
func rotationReserve(t *routes.Table, capacity int) int {
	if capacity < 2 || !t.HasRotations() {
		return 0
	}
	return max(1, capacity/10)
}

// awaitRoom waits until member has room for a key, or for roomTimeout. The caller must call done
// after the placement.
func (c *creator) awaitRoom(ctx context.Context, member *lookupclient.Member) (done func()) {
	capacity := int64(c.config.Member.Capacity)
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	for ; ; ctxtime.Wait(ctx, roomRetryDelay) {
		loadMax := capacity - c.placing.Add(1)
		if capacity == 0 || ctx.Err() != nil || c.hasAtMost(ctx, member.State(), loadMax) {
			return func() { c.placing.Add(-1) }
		}
		c.placing.Add(-1)
	}
}

// hasAtMost reports whether the member has at most the given number of keys. The leader decides,
// because it counts a released key for longer than the member does. If the leader cannot be
// queried, the placement reports the error.
func (c *creator) hasAtMost(ctx context.Context, member lookupclient.MemberState, keys int64) bool {
	if int64(member.Held) > keys {
		return false
	}
	req := &apiv1.ListMembersRequest{Name: string(c.config.Member.Name)}
	list, _ := apiv1.NewMembersClient(c.client.Conn()).ListMembers(ctx, req)
	return !slices.ContainsFunc(list.GetMembers(), func(m *apiv1.Member) bool {
		return m.Incarnation == uint64(member.Incarnation) && int64(m.Settled+m.Pending) > keys
	})
}
