package lookupclient

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// PlaceOptions holds the options of [Client.PlaceWith] and [Client.PlaceAllWith].
type PlaceOptions struct {
	// Near is the member, or a label of the members, that the prefer-local strategy tries first.
	// Other strategies ignore it. Default: [Config.Near].
	Near placement.Near
	// Keep makes the identity always-on. Whenever it loses its owner, the cluster places it again,
	// with the same Near, until [Client.Remove] is called. Members exempt it from their idle
	// timeout and their maximum of resident activations.
	//
	// The identity is kept from the moment that it has an owner, confirmed or not. If the call
	// fails after that, the [Error.Metadata] has "kept", and the cluster keeps trying.
	Keep bool
}

func nearMessage(n placement.Near) *apiv1.Near {
	if n == (placement.Near{}) {
		return nil
	}
	return &apiv1.Near{Member: string(n.Member), Label: n.Label.Name, Value: n.Label.Value}
}

// KeptIdentity describes an identity that was placed with [PlaceOptions.Keep].
type KeptIdentity struct {
	// Placement has the identity and its current owner. Its phase need not be Settled.
	Placement Placement
	// Near is the hint that each of its placements gets.
	Near placement.Near
	// Since is when it became kept, by the leader's clock.
	Since time.Time
	// WaitsFor describes, for people, what its next placement is waiting for. It is empty if the
	// identity has an owner.
	WaitsFor string
}

// Kept returns the kept identities of a kind, or of all kinds if kind is empty, sorted by their
// string form. It makes one call per 1,000 identities, and each call may read a later state.
func (c *Client) Kept(ctx context.Context, kind string) (list []KeptIdentity, err error) {
	for req := (&apiv1.ListKeptRequest{Kind: kind}); ; {
		resp, err := c.api.ListKept(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, k := range resp.Kept {
			n := k.Near
			list = append(list, KeptIdentity{
				Placement: placementOf(k.Placement, resp.Read), Since: k.Since.AsTime(), WaitsFor: k.WaitsFor,
				Near: placement.Near{
					Member: placement.MemberID(n.GetMember()),
					Label:  placement.Label{Name: n.GetLabel(), Value: n.GetValue()},
				},
			})
		}
		req.PageToken = resp.NextPageToken
		if req.PageToken == "" {
			return list, nil
		}
	}
}
