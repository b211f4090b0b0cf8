package httpapi_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// finalStatus returns the status of the response on conn, after which the server must close it.
func finalStatus(t *testing.T, conn net.Conn) int {
	t.Helper()
	defer conn.Close()
	r := bufio.NewReader(conn)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, io.MultiReader(resp.Body, r)); err != nil {
		t.Errorf("the connection stays open: %v", err)
	}
	return resp.StatusCode
}

func TestHTTP_StalledBody(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, tt := range []struct {
			path, framing, start string
			status               int
			within               time.Duration
		}{
			{nodetest.BatchLookupPath, "Content-Length: 10", "{", 408, 31 * time.Second},
			{nodetest.BatchLookupPath, "Transfer-Encoding: chunked", "5\r\n{", 408, 31 * time.Second},
			{"/v1/placements/a/%FF:place", "Content-Length: 10", "{", 408, 31 * time.Second},
			{nodetest.BatchLookupPath, "Content-Length: 5000000", "{", 413, 2 * time.Second},
		} {
			conn, start := nodetest.DialHTTP(t, c, "client"), time.Now()
			nodetest.SendPartialRequest(t, conn, tt.path, tt.framing, tt.start)
			if status := finalStatus(t, conn); status != tt.status || time.Since(start) > tt.within {
				t.Errorf("%+v: %d after %v", tt, status, time.Since(start))
			}
		}
	})
}

// The timeout of a body does not end a response that takes longer.
func TestHTTP_WatchOutlivesBodyTimeout(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, rest := range []string{"\r\n", "Content-Length: 2\r\n\r\n{}"} {
			conn := nodetest.DialHTTP(t, c, "client")
			_, _ = io.WriteString(conn, "GET /v1/placements:watch HTTP/1.1\r\nHost: localhost\r\n"+rest)
			lines := bufio.NewScanner(conn)
			for start := time.Now(); time.Since(start) < 45*time.Second; {
				if !lines.Scan() || strings.Contains(lines.Text(), "error") {
					t.Fatalf("the stream ended after %v: %s", time.Since(start), lines.Text())
				}
			}
			_ = conn.Close()
		}
	})
}

func TestTLS_AnonymousBodyIsNotRead(t *testing.T) {
	nodetest.WithTLS(t, func(t *testing.T, c *raftnodetest.Cluster, issue func(string, ...string) mtls.Files) {
		c.Leader(nil)
		authorities, err := os.ReadFile(issue("shop").CA)
		if err != nil {
			t.Fatal(err)
		}
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "s1"}
		config.RootCAs.AppendCertsFromPEM(authorities)
		for path, want := range map[string]int{nodetest.BatchLookupPath: 401, "/livez": 200} {
			conn, start := tls.Client(nodetest.DialHTTP(t, c, "client"), config), time.Now()
			nodetest.SendPartialRequest(t, conn, path, "Content-Length: 1000", "{")
			if status := finalStatus(t, conn); status != want || time.Since(start) > time.Second {
				t.Errorf("%s: got %d after %v, want %d within 1s", path, status, time.Since(start), want)
			}
		}
	})
}

// Each list ends in a syntax error that the decoder would report, which shows that the limit is
// checked first.
func TestHTTP_ItemLimits(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		for _, tt := range []struct{ verb, path, body, want string }{
			{"POST", nodetest.BatchLookupPath, `{"identities":[` + strings.Repeat("{},", 1001), "1001 identities"},
			{"POST", "/v1/placements:batchPlace", `{"near":{},"identities":[` + strings.Repeat("{},", 1001), "1001 identities"},
			{"POST", "/v1/members/m:expire", `{"incarnations":[` + strings.Repeat("1,", 1001), "1001 incarnations"},
			{"PATCH", "/v1/kinds/k", `{"require":{` + strings.Repeat(`"a":"b",`, 5), "5 labels"},
		} {
			if message, _ := w.Do(tt.verb, tt.path, tt.body).WantError(400, apiv1.ReasonInvalidArgument); !strings.Contains(message, tt.want) {
				t.Errorf("%s: got %s, want %q", tt.path, message, tt.want)
			}
		}
		for size, want := range map[int]int{4096: 200, 4097: 200, 4 << 20: 200, 4<<20 + 1: 413} {
			body := strings.NewReader("{" + strings.Repeat(" ", size-2) + "}")
			resp, err := w.Client.Post(w.BaseURL+nodetest.BatchLookupPath, "application/json", io.NopCloser(body)) // chunked
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%d bytes of unknown length: got %s, want %d", size, resp.Status, want)
			}
		}
	})
}
