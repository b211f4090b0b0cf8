package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestHTTP_ProxyHeaders(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Servers[0])
		for _, tt := range []struct {
			method, path string
			status       int
			stream       bool
		}{
			{"GET", "/v1/placements/file/a", 404, false},
			{"POST", "/v1/placements/file/a:place", 200, false},
			{"POST", "/v1/placements/file/a/:place", 200, false},
			{"GET", "/v1/placements/file/a", 200, false},
			{"GET", "/v1/placements?knid=file", 400, false},
			{"PUT", "/v1/cluster", 405, false},
			{"GET", "/v1/placements:watch", 200, true},
			{"GET", "/v1/snapshot", 200, true},
			{"GET", "/", 200, false},
			{"GET", "/nothing", 404, false},
			{"GET", "/livez", 200, false},
			{"GET", "/readyz", 200, false},
			{"GET", "/metrics", 200, false},
		} {
			req, _ := http.NewRequest(tt.method, w.BaseURL+tt.path, nil)
			resp, err := w.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if h := resp.Header; resp.StatusCode != tt.status || h.Get("Cache-Control") != "no-store" || (h.Get("X-Accel-Buffering") == "no") != tt.stream {
				t.Errorf("%s %s: got %d, %v, want %d, no-store, and buffering off: %t", tt.method, tt.path, resp.StatusCode, h, tt.status, tt.stream)
			}
		}
	})
}

// The settings of a kind are strings in the API, but enums for people.
func TestHTTP_KindSettingsInAnyCase(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		a := nodetest.HTTP(t, c, c.Leader(nil)).Do("PATCH", "/v1/kinds/Cart", `{"strategy":"LEAST_LOADED","settle":"On-Place","confirmWithin":"1m"}`)
		if k := nodetest.Field(a.OK(), "kind"); nodetest.Field(k, "name") != "Cart" || nodetest.Field(k, "strategy") != "least-loaded" || nodetest.Field(k, "settle") != "on-place" || nodetest.Field(k, "confirmWithin") != "60s" {
			t.Errorf("got %s, want the settings in canonical form and the name unchanged", a.Body)
		}
	})
}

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
