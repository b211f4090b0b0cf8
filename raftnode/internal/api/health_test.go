package api

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// failingPeers is the Backend of s1, whose calls to other servers all fail with one code.
type failingPeers struct {
	serving.Backend
	grpc.ClientConnInterface
	code codes.Code
}

func (failingPeers) Self() serving.Self { return serving.Self{Name: "s1"} }

func (p failingPeers) Peer(string) (grpc.ClientConnInterface, error) { return p, nil }

func (p failingPeers) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return status.Error(p.code, "failed")
}

// A follower has reported its progress, but not its readiness.
func TestHealth_ReadinessCallFails(t *testing.T) {
	list := []*apiv1.ServerInfo{
		{Name: "s1", Role: apiv1.Role_LEADER, Reachable: true, RaftAddress: "s1:7421"},
		{Name: "s2", Role: apiv1.Role_FOLLOWER, Reachable: true, RaftAddress: "s2:7421"},
	}
	s := clusterService{Base: &serving.Base{Backend: failingPeers{code: codes.DeadlineExceeded}, Ready: func(context.Context) error { return nil }}}
	healthy, problems := assessHealth(list, s.checkReadiness(t.Context(), list))
	const want = "s2 is not ready: the result of its checks did not arrive: failed"
	if got := strings.Join(problems, "; "); !healthy || got != want {
		t.Errorf("got healthy = %t and the problems %q, want true and %q", healthy, got, want)
	}
}
