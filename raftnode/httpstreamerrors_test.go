package raftnode_test

import (
	"net/http"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

// A watch that fails before its first message has the headers of any other error.
func TestHTTP_WatchErrorHeaders(t *testing.T) {
	nodetest.WithRoles(t, 3, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		s := c.Leader(nil)
		expect := func(p mtls.Profile, query string, status int, reason apiv1.Reason) http.Header {
			t.Helper()
			w := c.Caller(s, c.Issue("caller", p)).HTTP()
			a := w.Get("/v1/placements:watch" + query)
			if a.Status != status || a.Header.Get("Berth-Reason") != string(reason) || nodetest.Field(a.JSON(), "error", "details", "0", "reason") != string(reason) {
				t.Errorf("%s: want %d, %s; got %d, %v: %s", a.Request, status, reason, a.Status, a.Header, a.Body)
			}
			return a.Header
		}
		reader := mtls.Profile{Role: role.Reader, Kinds: []string{"file"}}
		expect(mtls.Profile{}, "", http.StatusForbidden, apiv1.ReasonPermissionDenied)
		expect(reader, "?kind=cart", http.StatusForbidden, apiv1.ReasonPermissionDenied)
		expect(reader, "?since=123456789", http.StatusBadRequest, apiv1.ReasonInvalidArgument)
		for _, other := range c.Others(s) {
			other.Kill()
		}
		if h := expect(reader, "", http.StatusServiceUnavailable, apiv1.ReasonNoQuorum); h.Get("Retry-After") != "1" {
			t.Errorf("no Retry-After in %v", h)
		}
	})
}
