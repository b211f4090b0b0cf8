package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file implements --wait of berth member drain and cordon.

// memberPollInterval is how often the wait checks the members' state.
const memberPollInterval = 300 * time.Millisecond

// emptyGoal is what differs between the waits of a drain and of a cordon.
type emptyGoal struct {
	labels     map[string]string // only incarnations with these labels count
	needsDrain bool              // a cordon alone does not empty the member
	// These texts follow a member's name in an error.
	timeout, reopened string
	timeoutHint       string
}

// latestIncarnation returns the newest incarnation of a member in a list. If the list has none,
// the member has left or expired; the result then has no state and owns nothing.
func latestIncarnation(list []*apiv1.Member, last *apiv1.Member) *apiv1.Member {
	var latest *apiv1.Member
	for _, m := range list {
		if m.Name == last.Name && m.Incarnation >= latest.GetIncarnation() {
			latest = m
		}
	}
	if latest == nil {
		latest = proto.CloneOf(last)
		latest.State, latest.LeaseLeft, latest.Settled, latest.Pending, latest.Cordoned = apiv1.Member_UNSPECIFIED, nil, 0, 0, false
	}
	return latest
}

// awaitEmpty waits until no incarnation of the members in state owns anything, and no server can
// still return one of them as an owner. It keeps state up to date.
func awaitEmpty(
	ctx context.Context,
	a *cli.App,
	c *lookupclient.Client,
	state *apiv1.ListMembersResponse,
	wait time.Duration,
	goal emptyGoal,
) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	names := map[string]bool{}
	for _, m := range state.Members {
		names[m.Name] = true
	}
	logWaiting := a.WaitLogger()
	owner := state.Members[0].Name // a member that owned something at the last check
	released := uint64(0)          // the log index at which the members first owned nothing
	for {
		resp, err := apiv1.NewMembersClient(c.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
		if err != nil && ctx.Err() == nil {
			return err
		}
		list := slices.DeleteFunc(resp.GetMembers(), func(m *apiv1.Member) bool { return !names[m.Name] || !hasLabels(m, goal.labels) })
		if err == nil {
			for i, m := range state.Members {
				state.Members[i] = latestIncarnation(list, m)
			}
			state.Read = resp.Read
		}
		left := int64(0)
		for _, m := range list {
			if m.State == apiv1.Member_LIVE && (goal.needsDrain || !m.Cordoned) {
				return &cli.ExitError{
					Status: cli.ExitLost,
					Err:    fmt.Errorf("%s %s", m.Name, goal.reopened),
					Hint:   "run the command again, or keep the member out: berth member block " + m.Name,
				}
			}
			if n := int64(m.Settled) + int64(m.Pending); n > 0 {
				left, owner = left+n, m.Name
			}
		}
		switch {
		case err != nil:
		case left > 0:
			released = 0
			logWaiting(fmt.Sprintf("%s placements to be released", humanize.Comma(left)))
		default:
			released = cmp.Or(released, resp.GetRead().GetIndex())
			if resp.CompleteIndex >= released {
				for _, m := range state.Members {
					a.Logf("%s owns nothing", m.Name)
				}
				return nil
			}
			logWaiting("a server that may still return the released placements")
		}
		if !ctxtime.Wait(ctx, memberPollInterval) {
			return &cli.ExitError{
				Status: cli.ExitUnsettled,
				Err:    fmt.Errorf("timed out after %v: %s still owns placements and %s", wait, owner, goal.timeout),
				Hint:   goal.timeoutHint,
			}
		}
	}
}
