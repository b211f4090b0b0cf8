package lookupclient

import (
	"context"

	"github.com/berth/berth/placement"
)

// Place is like [Client.Place], but places id on this member. Use it for an identity that this process has
// just created, and whose state exists on no other member. If id already has an owner, Place returns that
// owner's placement.
//
// The kind's strategy, cordons and capacities do not apply, so the caller must limit the number of such
// identities itself. Place succeeds during [MemberConfig.Linger], but not once the member drains. If the
// activation fails, the cluster tries no other member. The rebalancers do not move the identity.
//
// Place needs feature level 7. Servers without that level choose the owner themselves. Besides the errors of
// Client.Place, Place returns [ErrLeaseLost] if the member has no incarnation.
func (m *Member) Place(ctx context.Context, id placement.Identity) (p Placement, created bool, err error) {
	incarnation := m.State().Incarnation
	if incarnation == 0 {
		return Placement{}, false, ErrLeaseLost
	}
	return m.client.placeOn(ctx, id, PlaceOptions{}, incarnation)
}
