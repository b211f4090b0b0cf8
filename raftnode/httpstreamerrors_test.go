package raftnode_test

import (
	"net/http"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
)

// A watch that fails before its first message has the headers of any other error.
func TestHTTP_WatchErrorHeaders(t *testing.T) {
	withRoles(t, 3, nil, func(t *testing.T, c *roleCluster) {
		s := c.Leader(nil)
		expect := func(p mtls.Profile, query string, status int, reason apiv1.Reason) http.Header {
			t.Helper()
			w := c.caller(s, c.issue("caller", p)).httpClient()
			a := w.get("/v1/placements:watch" + query)
			if a.status != status || a.header.Get("Berth-Reason") != string(reason) || at(a.json(), "error", "details", "0", "reason") != string(reason) {
				t.Errorf("%s: want %d, %s; got %d, %v: %s", a.call, status, reason, a.status, a.header, a.body)
			}
			return a.header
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
