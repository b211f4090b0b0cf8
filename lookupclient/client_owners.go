package lookupclient

import (
	"context"
	"errors"
	"slices"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/apiv1"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// privateClient is what the routers need of a [Client], beyond its exported methods. They get it from [private.Of].
type privateClient struct{ c *Client }

type clientView = private.View[privateClient]

// For returns the view of c.
func (privateClient) For(c *Client) privateClient { return privateClient{c} }

// Owners returns the state that all routers of the client share.
func (p privateClient) Owners() *routing.Owners { return p.c.owners }

// ownerChecker implements [routing.Cluster] for the routers that use a client.
type ownerChecker struct{ client *Client }

// Ended looks up only the targets that are not in the cache.
func (o ownerChecker) Ended(ctx context.Context, targets []routing.Target) (ended []routing.Target) {
	c := o.client
	if c.cache != nil && c.cache.watcher.fresh() {
		targets = slices.DeleteFunc(targets, func(t routing.Target) bool {
			p, ok := c.cache.get(t.Identity)
			return ok && p.Epoch == t.Epoch
		})
	}
	for part := range slices.Chunk(targets, BatchMax) {
		ids := make([]placement.Identity, len(part))
		for i, t := range part {
			ids[i] = t.Identity
		}
		resp, err := c.api.BatchLookup(ctx, &apiv1.BatchLookupRequest{Identities: identities(ids)})
		if err != nil || len(resp.Results) != len(part) {
			break
		}
		for i, r := range resp.Results {
			reason := apiv1.Reason(r.Error.GetReason())
			noOwner := reason == apiv1.ReasonNotPlaced || reason == apiv1.ReasonUnsettled
			if noOwner || (r.Error == nil && c.addToCache(placementOf(r.Placement, resp.Read)).Epoch != part[i].Epoch) {
				ended = append(ended, part[i])
			}
		}
	}
	return ended
}

// incarnationsPage is more incarnations than one name has. It limits the response of a server that
// does not filter by name.
const incarnationsPage = 100

// Absent takes a member that has left gracefully as present: it may have left after it responded.
func (o ownerChecker) Absent(ctx context.Context, t routing.Target) bool {
	resp, err := apiv1.NewMembersClient(o.client.conn).ListMembers(ctx, &apiv1.ListMembersRequest{
		Name: string(t.Member), PageSize: incarnationsPage,
	})
	if t.LastKnown || errors.Is(err, ErrUnavailable) { // the client may have missed the member's end
		return !slices.Contains(resp.GetConnectedAddresses(), t.Address)
	}
	if err != nil || resp.Name == "" || resp.NextPageToken != "" || slices.Contains(resp.ConnectedAddresses, t.Address) {
		return false
	}
	var newest *apiv1.Member
	for _, m := range resp.Members {
		if m.Address == t.Address && m.Incarnation > newest.GetIncarnation() {
			newest = m
		}
	}
	return newest.GetState() != apiv1.Member_LEFT
}
