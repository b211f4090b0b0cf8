package lookupclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/oklog/ulid/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// MoveRequest says which identity is to go where.
type MoveRequest struct {
	Identity placement.Identity
	// To is the name of the member that is to own it.
	To placement.MemberID
	// Epoch, unless it is zero, is the only placement that is to be moved.
	Epoch placement.Epoch
	// OnWaiting, unless it is nil, is told now and then what is waited for.
	OnWaiting func(what string)
}

// Move has another member own an identity: the owner is asked to stop and to release it, then the member is given it, under another epoch. It
// waits until it is settled there, as long as ctx lasts. When the member cannot be given it any more by then, or somebody has moved it on,
// another one owns it: look at the placement. When the member ends on the way, or somebody removes the identity, the move is over: the error is
// ErrFenced, and the identity has no owner until the next Place. When ctx ends after OnWaiting was told the error wraps its cause, and the move goes on: whoever
// places the identity next finds it at the member. It fails with ErrNotPlaced, ErrFenced, ErrMemberUnknown, ErrNoMember, ErrBlocked,
// ErrUnavailable, ErrUnknown or ErrInvalid.
func (c *Client) Move(ctx context.Context, r MoveRequest) (Placement, error) {
	defer c.Forget(r.Identity, 0) // the watch may tell later that it is elsewhere
	said := ""
	// All calls are one: what somebody else moves on between two of them is not moved back.
	request, known := ulid.Make().String(), c.conn.freshIndex(ctx)
	for first := true; ; first = false {
		call, cancel := c.oneCall(ctx)
		resp, err := c.api.Move(call, &apiv1.MoveRequest{
			Kind: r.Identity.Kind, Key: r.Identity.Key, To: string(r.To), Epoch: uint64(r.Epoch), Wait: durationpb.New(waitWithin(ctx)),
			Retry: &apiv1.Retry{RequestId: request, KnownIndex: known, Again: !first},
		})
		cancel()
		if err != nil && said != "" && ctx.Err() != nil {
			return Placement{}, fmt.Errorf("move of %v goes on, waiting for %s: %w", r.Identity, said, context.Cause(ctx))
		}
		if !first && errors.Is(err, ErrFenced) {
			if p, found := c.ask(ctx, &apiv1.LookupRequest{Kind: r.Identity.Kind, Key: r.Identity.Key}); found == nil {
				return p, nil // it has got another owner between two calls
			}
		}
		if err != nil {
			return Placement{}, begun(err, fmt.Sprintf("move of %v", r.Identity), said)
		}
		if resp.Done {
			return placementOf(resp.Placement, resp.Read), nil
		}
		if said = resp.WaitsFor; r.OnWaiting != nil {
			r.OnWaiting(said)
		}
		if ctx.Err() != nil {
			return Placement{}, fmt.Errorf("move of %v goes on, waiting for %s: %w", r.Identity, said, context.Cause(ctx))
		}
	}
}
