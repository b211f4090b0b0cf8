package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

func TestPprof_NeedsAdmin(t *testing.T) {
	nodetest.WithRoles(t, 2, func(c *raftnode.Config) {
		if c.Name == "s1" {
			c.Pprof = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) })
		}
	}, func(t *testing.T, r *nodetest.RoleCluster) {
		for _, c := range []struct {
			server int
			role   role.Role
			want   int
		}{{0, role.None, 403}, {0, role.Reader, 403}, {0, role.Operator, 403}, {0, role.Admin, 200}, {1, role.Admin, 404}} {
			caller := r.Caller(r.Servers[c.server], r.Issue("alice", mtls.Profile{Role: c.role}))
			if code, _ := caller.Fetch("GET", "/debug/pprof/heap", ""); code != c.want {
				t.Errorf("%+v: status %d", c, code)
			}
		}
		if n := r.Logged(`action: caller=alice role=admin .*method=pprof`); n != 1 {
			t.Errorf("%d lines in the audit log, want 1", n)
		}
	})
}
