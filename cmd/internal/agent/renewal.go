package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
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
	for begin := time.Now(); ; ctxtime.Wait(ctx, creationPollInterval) {
		fits := c.placing.Add(1)+int64(member.State().Held)+c.usage.releasing.Load() <= capacity
		if fits || capacity == 0 || ctx.Err() != nil || time.Since(begin) > roomTimeout {
			return func() { c.placing.Add(-1) }
		}
		c.placing.Add(-1)
	}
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
