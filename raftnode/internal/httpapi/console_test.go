package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// consoleLoads returns the response of /console/loads, with the only member's incarnation left out.
func consoleLoads(t *testing.T, w *nodetest.HTTPClient, query string) string {
	t.Helper()
	var loads struct {
		Kinds []struct {
			Kind       string
			Placements int
		}
		Members map[string][]int
		Rest    map[string]int
	}
	a := w.Get("/console/loads" + query)
	if err := json.Unmarshal(a.Body, &loads); err != nil || len(loads.Members) != 1 {
		t.Fatalf("%s: %v: %s, want the loads of one member", a.Request, err, a.Body)
	}
	var text string
	for incarnation, counts := range loads.Members {
		text = fmt.Sprint(loads.Kinds, counts, loads.Rest[incarnation])
	}
	return text
}

func TestConsole_Files(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		w.Client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		for _, tt := range []struct {
			method, path string
			status       int
			contentType  string
		}{
			{"GET", "/console/", 200, "text/html"},
			{"HEAD", "/console/", 200, "text/html"},
			{"GET", "/console/style.css", 200, "text/css"},
			{"GET", "/console/icon.svg", 200, "image/svg+xml"},
			{"GET", "/console/pages/locks.js", 200, "text/javascript"},
			{"GET", "/console/loads", 200, "application/json"},
			{"GET", "/console", 302, ""},
			{"GET", "/console/pages", 404, "text/plain"},
			{"GET", "/console/../console.go", 404, "text/plain"},
			{"POST", "/console/", 405, "text/plain"},
		} {
			a := w.Do(tt.method, tt.path, "")
			if a.Status != tt.status || !strings.HasPrefix(a.Header.Get("Content-Type"), tt.contentType) ||
				!strings.HasPrefix(a.Header.Get("Content-Security-Policy"), "default-src 'none';") {
				t.Errorf("%s: got %d, %v, want %d, %q and a Content-Security-Policy", a.Request, a.Status, a.Header, tt.status, tt.contentType)
			}
		}
		if to := w.Get("/console").Header.Get("Location"); to != "console/" {
			t.Errorf("/console redirects to %q, want console/", to)
		}
	})
}

func TestConsole_Loads(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		defer nodetest.PlaceKinds(t, c, c.Network.Host("m1").Dial, 10)()
		for query, want := range map[string]string{
			"":           "[{k9 3} {k0 1} {k1 1} {k2 1} {k3 1} {k4 1} {k5 1} {k6 1}] [3 1 1 1 1 1 1 1] 2",
			"?kind=k8":   "[{k8 1}] [1] 0",
			"?kind=none": "[] [] 0",
		} {
			if got := consoleLoads(t, w, query); got != want {
				t.Errorf("%q: got %s, want %s", query, got, want)
			}
		}
	})
}

// Neither the console nor the metrics show a caller the counts of kinds that it may not use.
func TestConsole_Roles(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		defer nodetest.PlaceKinds(t, c.Cluster, c.Dialer(c.Issue("m1", mtls.Profile{Role: role.Member}), "h2"), 3)()
		as := func(name string, p mtls.Profile) *nodetest.HTTPClient {
			return c.Caller(c.Servers[0], c.Issue(name, p)).HTTP()
		}
		for _, path := range []string{"/console/", "/console/loads"} {
			as("no-role", mtls.Profile{}).Get(path).WantError(403, apiv1.ReasonPermissionDenied)
		}
		reader, limited := as("reader", mtls.Profile{Role: role.Reader}), as("limited", mtls.Profile{Role: role.Reader, Kinds: []string{"k1"}})
		if got, want := consoleLoads(t, reader, ""), "[{k2 3} {k0 1} {k1 1}] [3 1 1] 0"; got != want {
			t.Errorf("a reader: got %s, want %s", got, want)
		}
		if got, want := consoleLoads(t, limited, "")+consoleLoads(t, limited, "?kind=k2"), "[{k1 1}] [1] 4[] [] 0"; got != want {
			t.Errorf("a limited reader: got %s, want %s", got, want)
		}
		for w, want := range map[*nodetest.HTTPClient]bool{reader: true, limited: false} {
			if _, types := nodetest.Scrape(t, w); (types["berth_kind_placements"] != "") != want || types["berth_placements"] == "" {
				t.Errorf("want berth_kind_placements: %t, got %v", want, types)
			}
		}
	})
}

// The role metrics reads the metrics, and nothing that names a key.
func TestRoles_Metrics(t *testing.T) {
	nodetest.WithRoles(t, 1, nil, func(t *testing.T, c *nodetest.RoleCluster) {
		prometheus := c.Caller(c.Servers[0], c.Issue("prometheus", mtls.Profile{Role: role.Metrics}))
		for path, want := range map[string]int{
			"/metrics": 200, "/livez": 200,
			"/v1/placements": 403, "/v1/locks": 403, "/v1/cluster": 403, "/v1/snapshot": 403, "/console/loads": 403,
		} {
			if got, _ := prometheus.Fetch("GET", path, ""); got != want {
				t.Errorf("%s: got status %d, want %d", path, got, want)
			}
		}
	})
}
