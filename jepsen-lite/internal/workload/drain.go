package workload

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Drain starts or stops draining a member. It does nothing if the member has ended or is blocked.
func Drain(ctx context.Context, conn grpc.ClientConnInterface, member string, on bool) error {
	_, err := apiv1.NewMembersClient(conn).DrainMember(ctx, &apiv1.DrainMemberRequest{Name: member, Off: !on})
	if errors.Is(err, lookupclient.ErrMemberUnknown) || errors.Is(err, lookupclient.ErrMemberBlocked) {
		return nil
	}
	return err
}

// Cordon cordons or uncordons a member. It does nothing if the member has ended.
func Cordon(ctx context.Context, conn grpc.ClientConnInterface, member string, on bool) error {
	_, err := apiv1.NewMembersClient(conn).CordonMember(ctx, &apiv1.CordonMemberRequest{Name: member, Off: !on})
	e, ok := errors.AsType[*lookupclient.Error](err)
	memberGone := ok && (e.Reason == apiv1.ReasonMemberUnknown || e.Reason == apiv1.ReasonMemberExpired)
	if memberGone {
		return nil
	}
	return err
}
