package api

import (
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// A leader that does not know yet that it was deposed reports its own term, not the later one that
// Raft has seen.
func TestServerStatus_ReportsTermOfTenure(t *testing.T) {
	for _, tt := range []struct {
		name   string
		role   apiv1.Role_Name
		leader string
		tenure *raftgroup.Tenure
		want   apiv1.Role_Name
		term   uint64
		knows  string
	}{
		{"it leads", apiv1.Role_LEADER, "s2", &raftgroup.Tenure{Term: 7}, apiv1.Role_LEADER, 7, "s2"},
		{"it is deposed, and does not know it", apiv1.Role_LEADER, "s5", &raftgroup.Tenure{Term: 6}, apiv1.Role_LEADER, 6, "s2"},
		{"it begins to lead", apiv1.Role_FOLLOWER, "", &raftgroup.Tenure{Term: 7}, apiv1.Role_LEADER, 7, "s2"},
		{"it ends to lead", apiv1.Role_LEADER, "s5", nil, apiv1.Role_FOLLOWER, 7, "s5"},
		{"it follows", apiv1.Role_FOLLOWER, "s5", nil, apiv1.Role_FOLLOWER, 7, "s5"},
		{"it has no vote", apiv1.Role_NONVOTER, "s5", nil, apiv1.Role_NONVOTER, 7, "s5"},
	} {
		resp := &apiv1.ServerStatusResponse{Name: "s2", Role: tt.role, Leader: tt.leader, Term: 7}
		if setLeaderStatus(resp, tt.tenure); resp.Role != tt.want || resp.Term != tt.term || resp.Leader != tt.knows {
			t.Errorf("%s: %v of term %d under %q, want %v of %d under %q", tt.name, resp.Role, resp.Term, resp.Leader, tt.want, tt.term, tt.knows)
		}
	}
}
