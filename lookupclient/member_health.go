package lookupclient

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// checkedMember implements [healthcheck.Member].
type checkedMember struct{ m *Member }

func (c checkedMember) Name() placement.MemberID { return c.m.config.Name }
func (c checkedMember) Logger() *slog.Logger     { return c.m.client.logger }
func (c checkedMember) LeaveRate() int           { return int(c.m.config.LeaveRate) }
func (c checkedMember) CountCheck(err error)     { c.m.client.metrics.checked(c.Name(), err) }

func (c checkedMember) SetAdmission(admit func(healthcheck.Placement) error) {
	c.m.table.setAdmission(admit)
}

// kindSettings returns the cluster's settings of the kinds that m hosts.
func (m *Member) kindSettings(ctx context.Context) ([]KindInfo, error) {
	kinds, err := m.client.Kinds(ctx)
	return slices.DeleteFunc(kinds, func(k KindInfo) bool {
		_, isHosted := m.config.Kinds[k.Name]
		return !isHosted
	}), err
}

func (c checkedMember) Peers(ctx context.Context) (peers []healthcheck.Peer, _ error) {
	kinds, err := c.m.kindSettings(ctx)
	if err != nil {
		return nil, err
	}
	err = c.m.client.visitMembers(ctx, func(m *apiv1.Member) {
		peer := healthcheck.Peer{Name: placement.MemberID(m.Name), Address: m.Address, Kinds: eligibleKinds(m, kinds)}
		if peer.Name != c.Name() && len(peer.Kinds) > 0 {
			peers = append(peers, peer)
		}
	})
	return peers, err
}

// eligibleKinds returns those of the kinds whose new identities m may get. A list of members does not
// show whether m has reached a kind's MemberCapacity.
func eligibleKinds(m *apiv1.Member, kinds []KindInfo) (names []string) {
	isFull := m.Capacity > 0 && m.Settled+m.Pending >= m.Capacity
	if m.State != apiv1.Member_LIVE || m.Cordoned || isFull {
		return nil
	}
	for _, k := range kinds {
		if (MemberFilter{Kind: k.Name, Labels: k.Require}).matches(m) {
			names = append(names, k.Name)
		}
	}
	return names
}

func (c checkedMember) IsConnected(ctx context.Context, p healthcheck.Peer) bool {
	req := &apiv1.ListMembersRequest{Name: string(p.Name), PageSize: incarnationsPage}
	resp, err := c.m.client.members.ListMembers(ctx, req)
	return err == nil && slices.Contains(resp.ConnectedAddresses, p.Address)
}

func (c checkedMember) SharedKinds(ctx context.Context) (shared []healthcheck.Kind, _ error) {
	kinds, err := c.m.client.Kinds(ctx)
	if err != nil {
		return nil, err
	}
	activations := c.m.table.activeByKind()
	for _, k := range kinds {
		if hosted, isHosted := c.m.config.Kinds[k.Name]; isHosted && k.Members > 1 {
			shared = append(shared, healthcheck.Kind{
				Name:        k.Name,
				Confirms:    k.Settle != placement.SettleOnPlace,
				Loads:       hosted.Activate != nil,
				Activations: activations[k.Name],
			})
		}
	}
	return shared, nil
}

func (c checkedMember) AwaitSuccessor(ctx context.Context, p healthcheck.Placement) error {
	next, err := c.m.client.ResolveAfter(ctx, p.Identity, p.Epoch)
	switch {
	case errors.Is(err, ErrNoSuchIdentity): // the result of another member's Kind.Activate
		return nil
	case err == nil && next.Member == c.Name():
		return errors.New("the identity was placed on the same member again")
	}
	return err
}
