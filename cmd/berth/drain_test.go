package main

import (
	"context"
	"regexp"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

// drainServer has a member that owns 40 placements when the drain starts, and then lists after.
type drainServer struct {
	apiv1.UnimplementedMembersServer
	after []*apiv1.Member
}

func (s *drainServer) DrainMember(context.Context, *apiv1.DrainMemberRequest) (*apiv1.DrainMemberResponse, error) {
	m := &apiv1.Member{Name: "m", Incarnation: 5, State: apiv1.Member_DRAINING, Settled: 40}
	return &apiv1.DrainMemberResponse{Member: m, Changed: true, Read: &apiv1.Read{Index: 1}}, nil
}

func (s *drainServer) ListMembers(context.Context, *apiv1.ListMembersRequest) (*apiv1.ListMembersResponse, error) {
	return &apiv1.ListMembersResponse{Members: s.after, Read: &apiv1.Read{Index: 9}, CompleteIndex: 9}, nil
}

func TestDrain_PrintsStateAfterWait(t *testing.T) {
	member := func(incarnation uint64, state apiv1.Member_State, settled uint32) *apiv1.Member {
		return &apiv1.Member{Name: "m", Incarnation: incarnation, State: state, Settled: settled}
	}
	drained := []*apiv1.Member{member(5, apiv1.Member_DRAINING, 0), {Name: "other", Incarnation: 8}}
	for _, tt := range []struct {
		name   string
		format output.Format
		wait   time.Duration
		after  []*apiv1.Member
		status int
		want   string
	}{
		{"no wait", output.Table, 0, drained, 0, `\nm +- +draining +- +40 `},
		{"drained", output.Table, time.Minute, drained, 0, `\nm +- +draining +- +0 `},
		{"JSON", output.JSONL, time.Minute, drained, 0, `^\{"member":\{[^}]*"DRAINING"[^}]*\},"changed":true,"read":\{"index":"9"\}\}\n$`},
		{"timeout", output.Table, time.Second, []*apiv1.Member{member(5, apiv1.Member_DRAINING, 7)}, cli.ExitUnsettled, `\nm +- +draining +- +7 `},
		{"left", output.Table, time.Minute, nil, 0, `\nm +- +gone +- +0 `},
		{"joined again", output.Table, time.Minute, []*apiv1.Member{member(7, apiv1.Member_LIVE, 2), member(5, apiv1.Member_EXPIRED, 0)}, cli.ExitLost, `\nm +- +live +- +2 `},
	} {
		register := func(g *grpc.Server) { apiv1.RegisterMembersServer(g, &drainServer{after: tt.after}) }
		status, out, _ := runAgainst(t, register, "member", "drain", "m", "--wait", tt.wait.String(), "-o", string(tt.format))
		if status != tt.status || !regexp.MustCompile(tt.want).MatchString(out) {
			t.Errorf("%s: status %d and\n%s\nwant %d and %s", tt.name, status, out, tt.status, tt.want)
		}
	}
}
