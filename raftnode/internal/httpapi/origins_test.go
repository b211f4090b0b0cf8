package httpapi_test

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestHTTP_CrossOriginChangesNothing(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Servers[0])
		w.Do("POST", "/v1/placements/file/a:place", "{}", "Origin", w.BaseURL, "Sec-Fetch-Site", "same-origin").OK()
		for _, headers := range [][]string{
			{"Origin", "https://page.example", "Sec-Fetch-Site", "cross-site"},
			{"Origin", "http://s1:8080", "Sec-Fetch-Site", "same-site"},
			{"Origin", "https://page.example"},
			{"Origin", "null"},
		} {
			for _, call := range []string{"POST /v1/placements/file/a:remove", "POST /v1/placements/file/b/:place", "PATCH /v1/kinds/file"} {
				method, path, _ := strings.Cut(call, " ")
				w.Do(method, path, "{}", headers...).WantError(http.StatusForbidden, apiv1.ReasonPermissionDenied)
			}
			a := w.Do("GET", "/v1/placements/file/a", "", headers...)
			a.OK()
			if a.Header.Get("Access-Control-Allow-Origin") != "" {
				t.Error("another origin may read the response")
			}
		}
	})
}

func TestHTTP_Hosts(t *testing.T) {
	for _, tt := range []struct {
		name, listen    string
		allowed         []string
		served, refused string
	}{
		{"loopback", "localhost", nil, "localhost 127.0.0.1 advertised", "proxy.example"},
		{"loopback with names", "localhost", []string{"proxy.example"}, "advertised proxy.example", "page.example"},
		{"other address", "s1", nil, "localhost 192.0.2.1 advertised", "page.example"},
		{"other address with any name", "s1", []string{"*"}, "page.example", ""},
		{"other address with names", "s1", []string{"proxy.example"}, "advertised proxy.example", "page.example"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nodetest.WithCluster(t, 0, func(c *raftnode.Config) {
				c.Advertise, c.AllowedHosts, c.Join = "advertised", tt.allowed, nil
			}, func(t *testing.T, c *raftnodetest.Cluster) {
				s := c.Add("s1")
				s.Host = tt.listen
				s.Start()
				dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
					return c.Network.Host("client").Dial(ctx, tt.listen+":7422")
				}
				client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
				for host := range strings.FieldsSeq(tt.served) {
					if a := nodetest.NewHTTPClient(t, client, "http://"+host).Get("/metrics"); a.Status != http.StatusOK {
						t.Errorf("%s: got %s, want status 200", host, a.Body)
					}
				}
				for host := range strings.FieldsSeq(tt.refused) {
					for _, path := range []string{"/v1/snapshot", "/v1/cluster", "/metrics", "/readyz", "/"} {
						a := nodetest.NewHTTPClient(t, client, "http://"+host).Get(path)
						message, _ := a.WantError(http.StatusForbidden, apiv1.ReasonPermissionDenied)
						if !strings.Contains(message, "--allowed-hosts") || a.Header.Get("Berth-Served-By") != "" {
							t.Errorf("%s%s: got %s, %v, want a hint about --allowed-hosts and no server name", host, path, message, a.Header)
						}
					}
				}
			})
		})
	}
}
