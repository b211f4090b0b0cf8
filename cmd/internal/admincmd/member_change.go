package admincmd

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file applies a drain or a cordon to several members.

// memberCallsMax is the number of members that are changed concurrently. The leader commits such calls
// together, so an identity has little time to move to a member whose turn is still to come.
const memberCallsMax = 128

// memberResponse is the response to a drain or a cordon. It has no member if that has ended.
type memberResponse interface {
	GetMember() *apiv1.Member
	GetRead() *apiv1.Read
}

// changeMembers calls change for each target, and returns the changed members in the same order, also
// with an error. It skips a target that has ended since it was selected, unless all have.
func changeMembers(
	ctx context.Context,
	timeout time.Duration,
	targets []*apiv1.Member,
	change func(context.Context, *apiv1.Member) (memberResponse, error),
) (*apiv1.ListMembersResponse, error) {
	responses, ended := make([]memberResponse, len(targets)), make([]error, len(targets))
	var group errgroup.Group
	group.SetLimit(memberCallsMax)
	// After an error no call starts, but those in flight finish, so that their outcomes are known.
	var failed atomic.Bool
	for i, m := range targets {
		if failed.Load() {
			break
		}
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			resp, err := change(ctx, m)
			switch e, _ := errors.AsType[*lookupclient.Error](err); {
			case e != nil && (e.Reason == apiv1.ReasonMemberUnknown || e.Reason == apiv1.ReasonMemberExpired):
				ended[i] = err
			case err != nil:
				failed.Store(true)
				return err
			case resp.GetMember() == nil:
				ended[i] = memberEndedError(m.Name)
			default:
				responses[i] = resp
			}
			return nil
		})
	}
	err := group.Wait()
	state := &apiv1.ListMembersResponse{}
	for _, resp := range responses {
		if resp == nil {
			continue
		}
		state.Members = append(state.Members, resp.GetMember())
		if resp.GetRead().GetIndex() >= state.Read.GetIndex() {
			state.Read = resp.GetRead()
		}
	}
	if err == nil && len(state.Members) == 0 {
		err = ended[0]
	}
	return state, err
}

func memberEndedError(name string) error {
	return fmt.Errorf("member %s has already left or expired", name)
}

// printChanged prints the result of changeMembers, unless no member was changed.
func printChanged(a *cli.App, state *apiv1.ListMembersResponse) error {
	if len(state.Members) == 0 {
		return nil
	}
	return output.List(&a.Printer, state, state.Members, func(r *output.Rows) { memberTable(r, state.Members...) })
}
