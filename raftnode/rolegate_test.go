package raftnode_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// roleRollout is a cluster whose servers begin to require roles, one at a time.
type roleRollout struct {
	*nodetest.RoleCluster
	t        *testing.T
	required map[string]bool // by server
	admin    mtls.Files
}

func withRoleRollout(t *testing.T, f func(*testing.T, *roleRollout)) {
	r := &roleRollout{required: map[string]bool{}}
	change := func(c *raftnode.Config) { c.RolesOptional = !r.required[c.Name] }
	nodetest.WithRoles(t, 3, change, func(t *testing.T, c *nodetest.RoleCluster) {
		r.RoleCluster, r.t = c, t
		r.admin = c.Issue("alice", mtls.Profile{Role: role.Admin})
		time.Sleep(2 * time.Second) // all servers register
		f(t, r)
	})
}

func (r *roleRollout) require(s *raftnodetest.Server) {
	s.Stop()
	r.required[s.Name] = true
	s.Start()
}

// problems returns what berth status would show, if it is given the address of s.
func (r *roleRollout) problems(s *raftnodetest.Server) string {
	admin := r.Caller(s, r.admin)
	defer func() { _ = admin.Close() }()
	api := apiv1.NewClusterClient(admin)
	cluster, err := api.Status(r.t.Context(), &apiv1.StatusRequest{})
	if err != nil {
		return err.Error()
	}
	own := nodetest.Must(api.ServerStatus(r.t.Context(), &apiv1.ServerStatusRequest{}))
	return strings.Join(append(cluster.Problems, own.Problems...), "\n")
}

func (r *roleRollout) isReady(s *raftnodetest.Server) bool {
	code, _ := r.Caller(s, r.admin).Fetch("GET", "/readyz", "")
	return code == http.StatusOK
}

// wantHalted checks for half a minute that no rollout would continue after s.
func (r *roleRollout) wantHalted(s *raftnodetest.Server, caller string) {
	r.t.Helper()
	for range 15 {
		if r.problems(r.Leader(nil)) == "" || r.isReady(s) {
			r.t.Fatalf("the status or /readyz passes, although %s has no role", caller)
		}
		time.Sleep(2 * time.Second)
	}
	got := r.problems(s)
	if strings.Count(got, `"`+caller+`"`) != 1 || !strings.Contains(got, "--grant") {
		r.t.Errorf("got the problems %q, want %s once, and the step", got, caller)
	}
}

func (r *roleRollout) wantHealthy(s *raftnodetest.Server) {
	r.t.Helper()
	if got := r.problems(s); got != "" || !r.isReady(s) {
		r.t.Errorf("%s: got the problems %q, or it is not ready", s.Name, got)
	}
}

func TestRoleRollout_HaltsForMember(t *testing.T) {
	withRoleRollout(t, func(t *testing.T, r *roleRollout) {
		shop := r.Client("shop", mtls.Profile{})
		member := nodetest.Must(shop.Join(t.Context(), lookupclient.MemberConfig{
			Name: "m1", Address: "m1:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{"cart": {}}, NoRejoin: true,
		}))
		defer member.Close()
		first := r.Leader(nil)
		r.require(first)
		r.wantHalted(first, "shop")
		if err := member.Err(); err != nil {
			t.Fatalf("the member has ended before the operator could act: %v", err)
		}

		r.Issue("shop", mtls.Profile{Role: role.Member})
		time.Sleep(25 * time.Second)
		r.wantHealthy(first)
	})
}

// A client may send all its calls to other servers, and so never be refused before the last restart.
func TestRoleRollout_HaltsForIdleCaller(t *testing.T) {
	withRoleRollout(t, func(t *testing.T, r *roleRollout) {
		first := r.Others(r.Leader(nil))[0]
		r.require(first)
		idle := r.Caller(first, r.Issue("batch", mtls.Profile{}))
		nodetest.Must(healthpb.NewHealthClient(idle).Check(t.Context(), &healthpb.HealthCheckRequest{}))
		r.wantHalted(first, "batch")

		_ = idle.Close()
		time.Sleep(time.Second)
		r.wantHealthy(first)
	})
}

func TestRoleRollout_StrayCallerStopsNoServer(t *testing.T) {
	withRoleRollout(t, func(t *testing.T, r *roleRollout) {
		wiki := r.Issue("wiki", mtls.Profile{})
		wantNamedAndReady := func(s *raftnodetest.Server) {
			t.Helper()
			stray := r.Caller(s, wiki)
			stray.Fetch("GET", "/v1/members", "")
			stray.RawHTTP.CloseIdleConnections()
			time.Sleep(3 * time.Second)
			if got := r.problems(s); !strings.Contains(got, `"wiki"`) || !r.isReady(s) {
				t.Errorf("%s: got the problems %q, want the caller, and a ready server", s.Name, got)
			}
		}

		// Once a server has been ready, it stays so.
		r.require(r.Servers[0])
		time.Sleep(20 * time.Second)
		r.wantHealthy(r.Servers[0])
		wantNamedAndReady(r.Servers[0])

		// If no other server admits the caller, there is nothing to halt.
		for _, s := range r.Servers[1:] {
			r.require(s)
			time.Sleep(3 * time.Second)
		}
		wantNamedAndReady(r.Servers[1])
		r.require(r.Servers[2])
		wantNamedAndReady(r.Servers[2])

		// A health check needs no role.
		probe := healthpb.NewHealthClient(r.Caller(r.Servers[2], wiki))
		nodetest.Must(probe.Check(t.Context(), &healthpb.HealthCheckRequest{}))
		time.Sleep(15 * time.Second)
		r.wantHealthy(r.Servers[2])
	})
}
