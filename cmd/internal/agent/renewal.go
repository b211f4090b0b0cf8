package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// A renewal is a request that has a key and creates another, such as a login. Only the first key's
// owner can take the second, and the cluster places nothing on a full or cordoned member. So the
// agent reserves room for renewals, and delays its cordon.

// roomTimeout is how long a new key waits for the release of replaced ones.
const roomTimeout = 3 * time.Second

// hasRenewals reports whether a request with a key can match --create.
func (t *routeTable) hasRenewals() bool {
	return slices.ContainsFunc(t.creations, func(c *creation) bool {
		var example []string
		for _, s := range c.segments {
			example = append(example, cmp.Or(s, "*"))
		}
		r := t.find(example, equal)
		hasKey := r != nil && r.kind != "" && !c.shadows(r)
		return hasKey || c.subtree
	})
}

// createsAllKinds reports whether each kind has --create, and therefore the strategy prefer-local.
func (t *routeTable) createsAllKinds() bool {
	for _, kind := range t.kinds {
		if !slices.ContainsFunc(t.creations, func(c *creation) bool { return c.kind == kind }) {
			return false
		}
	}
	return true
}

// renewalReserve returns the part of the capacity that requests without a key may not use.
func (t *routeTable) renewalReserve(capacity uint32) int64 {
	if capacity < 2 || !t.hasRenewals() {
		return 0
	}
	return int64(max(1, capacity/10))
}

// awaitRoom waits until member has room for a key, or for roomTimeout. The caller must call done
// after the placement.
func (c *creator) awaitRoom(ctx context.Context, member *lookupclient.Member) (done func()) {
	capacity := int64(c.config.Member.Capacity)
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	for ; ; ctxtime.Wait(ctx, creationPollInterval) {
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

// mayRenew reports whether a lingering agent must still be able to take keys. Other agents send it
// no new ones even without a cordon, because they prefer themselves.
func (c *creator) mayRenew() bool {
	for a := range c.held.Range {
		if !a.(*lookupclient.Activation).Kept() {
			return c.delaysCordon
		}
	}
	return false
}
