package admincmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// An address outside a healthy cluster fails the status only if a caller could use it by mistake.
func TestAmend_AddressOutsideTheCluster(t *testing.T) {
	for name, test := range map[string]struct {
		other              *apiv1.ServerStatusResponse
		pinned             bool
		problems, warnings int
	}{
		"a server that has yet to join": {&apiv1.ServerStatusResponse{Problems: []string{"s4 cannot reach s1"}}, false, 0, 1},
		"another cluster":               {&apiv1.ServerStatusResponse{Cluster: "B"}, false, 1, 0},
		"the same, with --cluster":      {&apiv1.ServerStatusResponse{Cluster: "B"}, true, 0, 1},
	} {
		got := &apiv1.StatusResponse{Cluster: "A"}
		serverPoll{{status: &apiv1.ServerStatusResponse{Cluster: "A"}}, {status: test.other}}.amend(got, test.pinned)
		if len(got.Problems) != test.problems || len(got.Warnings) != test.warnings {
			t.Errorf("%s: got %v, want %d problems and %d warnings", name, got, test.problems, test.warnings)
		}
	}
}

func TestServerPoll_UnreachableLeader(t *testing.T) {
	for followerTerm, want := range map[uint64]string{2: "s1 leads, but", 3: "no leader"} {
		p := serverPoll{
			{status: &apiv1.ServerStatusResponse{Name: "s1", Cluster: "C", Role: apiv1.Role_LEADER, Term: 2}},
			{status: &apiv1.ServerStatusResponse{Name: "s2", Cluster: "C", Role: apiv1.Role_FOLLOWER, Term: followerTerm}},
		}
		if got := p.status().Problems[0]; !strings.HasPrefix(got, want) {
			t.Errorf("a follower in term %d: got %q, want the prefix %q", followerTerm, got, want)
		}
	}
}

// s1 failed while it removed s3. Only s3 has that entry.
func TestServerPoll_InterruptedRemoval(t *testing.T) {
	servers := []*apiv1.ServerInfo{{Name: "s1"}, {Name: "s2", Reachable: true}, {Name: "s3", Reachable: true}}
	p := serverPoll{
		{status: &apiv1.ServerStatusResponse{Name: "s2", Servers: servers}},
		{status: &apiv1.ServerStatusResponse{Name: "s3", Servers: servers[:2]}},
	}
	if got := p.electionProblems(); len(got) != 1 || !strings.HasSuffix(got[0], "start s1") {
		t.Errorf("got %q, want the advice to start s1", got)
	}
}

func TestServerPoll_MovedAfterMissedReplacement(t *testing.T) {
	before := []*apiv1.ServerInfo{{Name: "s1"}, {Name: "s2"}, {Name: "s3", Reachable: true}}
	after := []*apiv1.ServerInfo{{Name: "s1"}, {Name: "s3", RaftAddress: "old:1"}, {Name: "s4", Reachable: true}}
	for address, want := range map[string]bool{"old:1": false, "new:1": true} {
		p := serverPoll{
			{status: &apiv1.ServerStatusResponse{Name: "s3", RaftAddress: address, Servers: before}},
			{status: &apiv1.ServerStatusResponse{Name: "s4", RaftAddress: "s4:1", Servers: after}},
		}
		if got := strings.Join(p.electionProblems(), "\n"); strings.Contains(got, "restart s3 with --join s4:1") != want {
			t.Errorf("at %s: got %q; want the advice to join: %t", address, got, want)
		}
	}
}

// s2 has missed its own removal, so it seems to form a majority with s3.
func TestServerPoll_RemovedServerMakesNoMajority(t *testing.T) {
	servers := []*apiv1.ServerInfo{{Name: "s1"}, {Name: "s3", Reachable: true}, {Name: "s2", Reachable: true}}
	p := serverPoll{
		{status: &apiv1.ServerStatusResponse{Name: "s2", Cluster: "c", Servers: servers}},
		{status: &apiv1.ServerStatusResponse{Name: "s3", Cluster: "c", Servers: servers[:2]}},
	}
	cmd := &statusCmd{App: &cli.App{Err: t.Output()}}
	var got *apiv1.StatusResponse
	show := func(resp *apiv1.StatusResponse, _ func(*output.Rows)) error {
		got = resp
		return nil
	}
	err := cmd.reportNoLeader(t.Context(), p, &lookupclient.Error{Reason: apiv1.ReasonNoQuorum}, show)
	if exit, ok := errors.AsType[*cli.ExitError](err); !ok || exit.Status != cli.ExitCheckFailed || got.Healthy {
		t.Errorf("got %#v and healthy: %t, want a failed check", err, got.Healthy)
	}
	if advice := p.electionProblems(); len(advice) != 1 || !strings.Contains(advice[0], "; start s1") {
		t.Errorf("got %q, want one line, which first advises to start s1", advice)
	}
}

// The leader may admit an operator's certificate that an upgraded server refuses.
func TestAmend_RefusedOperator(t *testing.T) {
	refusal := &lookupclient.Error{Reason: apiv1.ReasonPermissionDenied, Message: `caller "alice" has no role`}
	got := &apiv1.StatusResponse{Cluster: "A"}
	serverPoll{{address: "s1:7420", err: refusal}}.amend(got, false)
	if len(got.Problems) != 1 || !strings.Contains(got.Problems[0], `"alice"`) || !strings.Contains(got.Problems[0], "--grant") {
		t.Errorf("got %v, want a problem with the caller and the step", got)
	}
}
