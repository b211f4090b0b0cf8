package raftnode_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The list of members may exceed gRPC's default message limit of 4 MiB.
func TestListMembers_LargeResponse(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		kinds := make([]string, placement.MemberKindsMax)
		for i := range kinds {
			kinds[i] = fmt.Sprintf("%04d%s", i, strings.Repeat("k", 56))
		}
		const members = 80
		for i := range members {
			join, err := fsm.Encode(fsm.Command{Body: &fsm.Join{Member: placement.Member{ID: placement.MemberID(fmt.Sprint("large-", i)), Address: "a:1", Kinds: kinds}}})
			if err != nil {
				t.Fatal(err)
			}
			if r, err := c.Leader(nil).Node.Group().Propose(t.Context(), join); err != nil || !r.Verdict.OK() {
				t.Fatal(r.Verdict, err)
			}
		}
		resp, err := apiv1.NewMembersClient(client.Conn()).ListMembers(t.Context(), &apiv1.ListMembersRequest{})
		if err != nil || len(resp.Members) < members {
			t.Errorf("%d members, %v", len(resp.GetMembers()), err)
		}
		for _, s := range c.Servers {
			if list, _ := nodetest.HTTP(t, c, s).Get("/v1/members").OK()["members"].([]any); len(list) < members {
				t.Errorf("%s: %d members", s.Name, len(list))
			}
		}
	})
}
