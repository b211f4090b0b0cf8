package lookupclient

import (
	"context"
	"fmt"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file decides which kinds a hand-over moves: those for which a placement without a request helps.

// chooseKinds returns the kinds for which a placement without a request helps, and does no harm. It
// returns ErrNoMember if no other member takes a kind that is in use, because the cordon then lengthens
// that kind's outage. An unused kind may be one that the next release has removed.
func chooseKinds(ctx context.Context, m *Member, inUse map[string]bool) (map[string]bool, error) {
	kinds, err := m.kindSettings(ctx)
	if err != nil {
		return nil, err
	}
	taken, limited := map[string]bool{}, map[string]bool{}
	err = m.client.visitMembers(ctx, func(peer *apiv1.Member) {
		for _, name := range eligibleKinds(peer, kinds) {
			taken[name] = true
			limited[name] = limited[name] || peer.Capacity > 0
		}
	})
	if err != nil {
		return nil, err
	}
	suitable := map[string]bool{}
	for _, k := range kinds {
		if inUse[k.Name] && !taken[k.Name] {
			return nil, fmt.Errorf("kind %s: %w", k.Name, ErrNoMember)
		}
		takesRoom := limited[k.Name] || k.MemberCapacity > 0          // which a request may need
		followsCaller := k.Strategy == placement.PreferLocal{}.Name() // only a request knows the place
		loadsNothing := k.Settle == placement.SettleOnPlace
		suitable[k.Name] = !takesRoom && !followsCaller && !loadsNothing
	}
	return suitable, nil
}
