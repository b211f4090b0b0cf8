package nodetest

import (
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// NewIssuer returns a function that issues certificates with the given validity. One with hosts has the
// role server, and any other the role admin.
func NewIssuer(t *testing.T, valid time.Duration) func(name string, hosts ...string) mtls.Files {
	a, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return func(name string, hosts ...string) mtls.Files {
		profile := mtls.Profile{Role: role.Admin}
		if len(hosts) > 0 {
			profile = mtls.Profile{Role: role.Server, Hosts: hosts}
		}
		f, err := a.IssueProfile(name, valid, profile)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
}

// WithTLS runs f with a single-server cluster that uses TLS. issue creates more certificates from
// the same CA.
func WithTLS(t *testing.T, f func(t *testing.T, c *raftnodetest.Cluster, issue func(name string, hosts ...string) mtls.Files)) {
	var issue func(name string, hosts ...string) mtls.Files
	WithCluster(t, 1, func(c *raftnode.Config) {
		if issue == nil {
			issue = NewIssuer(t, time.Hour)
		}
		c.TLS = issue(c.Name, c.Name)
	}, func(t *testing.T, c *raftnodetest.Cluster) { f(t, c, issue) })
}
