package apimsg

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// The three outcomes of a proposal map to distinct errors.
func TestOutcomeError_Reasons(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want apiv1.Reason
		code codes.Code
	}{
		{&raftgroup.UnknownError{Term: 3, Err: context.DeadlineExceeded}, apiv1.ReasonOutcomeUnknown, codes.Unknown},
		{fmt.Errorf("x: %w", &raftgroup.UnknownError{Term: 3, Err: raftgroup.ErrNotLeader}), apiv1.ReasonOutcomeUnknown, codes.Unknown},
		{raftgroup.ErrNotLeader, apiv1.ReasonNoLeader, codes.Unavailable},
		{fmt.Errorf("x: %w", raftgroup.ErrNotLeader), apiv1.ReasonNoLeader, codes.Unavailable},
		{raftgroup.ErrQueueFull, apiv1.ReasonOverloaded, codes.ResourceExhausted},
		{raftgroup.ErrClosed, apiv1.ReasonNoLeader, codes.Unavailable},
		{context.DeadlineExceeded, apiv1.ReasonOverloaded, codes.ResourceExhausted},
		{context.Canceled, "", codes.Canceled},
		{errors.New("x"), apiv1.ReasonInternal, codes.Internal},
		{Invalid("x"), apiv1.ReasonInvalidArgument, codes.InvalidArgument},
	} {
		err := OutcomeError(tt.err)
		if reasonOf(err) != tt.want || status.Code(err) != tt.code {
			t.Errorf("%v: %v, want %s, %v", tt.err, err, tt.want, tt.code)
		}
		unchanged := strings.Contains(status.Convert(err).Message(), "nothing was changed")
		if tt.want != apiv1.ReasonOutcomeUnknown && tt.code != codes.Internal && tt.code != codes.InvalidArgument && !unchanged {
			t.Errorf("%v: %q does not say that nothing was changed", tt.err, err)
		}
	}
}

// Every verdict maps to a reason, and only bugs map to INTERNAL.
func TestVerdictError_EveryVerdict(t *testing.T) {
	want := map[placement.Verdict]apiv1.Reason{
		placement.Done: "", placement.Already: "", placement.Unsettled: apiv1.ReasonUnsettled, placement.NotPlaced: apiv1.ReasonNotPlaced,
		placement.EpochMismatch: apiv1.ReasonEpochMismatch, placement.NotOwner: apiv1.ReasonEpochMismatch, placement.MemberGone: apiv1.ReasonMemberExpired,
		placement.Forgotten: apiv1.ReasonOutcomeUnknown, placement.Late: apiv1.ReasonOverloaded, placement.RequestReused: apiv1.ReasonInvalidArgument, placement.LimitReached: apiv1.ReasonLimitReached,
		placement.WrongTerm: apiv1.ReasonNoLeader, placement.UnknownStrategy: apiv1.ReasonInvalidArgument,
		placement.Blocked: apiv1.ReasonIdentityBlocked, placement.Barred: apiv1.ReasonMemberBlocked, placement.LevelNotReached: apiv1.ReasonUnsupportedVersion,
	}
	id := placement.Identity{Kind: "file", Key: "a"}
	for v := placement.Verdict(0); v < 50; v++ {
		err := VerdictError(id, &fsm.Result{Verdict: v, Entry: placement.Entry{Epoch: 7}, Owner: &placement.Member{ID: "m1"}})
		w, known := want[v]
		if !known {
			w = apiv1.ReasonInternal
		}
		if reasonOf(err) != w || (err == nil) != (w == "") {
			t.Errorf("%v: %v, want %q", v, err, w)
		}
		_, data, _ := apiv1.ReasonOf(err)
		if w == apiv1.ReasonEpochMismatch && (data["epoch"] != "7" || data["member"] != "m1" || data["key"] != "a") {
			t.Errorf("%v: metadata %v", v, data)
		}
		// A retry that came too late must not be retried forever.
		if v == placement.Forgotten && data["forgotten"] == "" {
			t.Errorf("%v: metadata %v", v, data)
		}
	}
}

func reasonOf(err error) apiv1.Reason {
	r, _, _ := apiv1.ReasonOf(err)
	return r
}
