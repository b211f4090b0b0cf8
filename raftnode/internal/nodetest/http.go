package nodetest

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// HTTPClient calls the HTTP port of one server.
type HTTPClient struct {
	t       *testing.T
	Client  *http.Client
	BaseURL string
}

// Do sends a request. headers holds pairs of names and values.
func (w *HTTPClient) Do(method, path, body string, headers ...string) Response {
	w.t.Helper()
	req, err := http.NewRequest(method, w.BaseURL+path, strings.NewReader(body))
	if err != nil {
		w.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := w.Client.Do(req)
	if err != nil {
		w.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatalf("%s %s: %v", method, path, err)
	}
	return Response{w.t, fmt.Sprintf("%s %.200s", method, path), resp.StatusCode, resp.Header, b}
}

// Get sends a GET request.
func (w *HTTPClient) Get(path string) Response { w.t.Helper(); return w.Do("GET", path, "") }

// WantRead checks which server served a response, in which role and at which level.
func (w *HTTPClient) WantRead(a Response, servedBy, role, level string) {
	w.t.Helper()
	r := Field(a.JSON(), "read")
	if Field(r, "servedBy") != servedBy || Field(r, "role") != role || Field(r, "level") != level ||
		!IsPositive(Field(r, "term")) || !IsPositive(Field(r, "index")) {
		w.t.Errorf("%s: got read info %v, want %s, %s, %s and numbers above zero as strings", a.Request, r, servedBy, role, level)
	}
}

// NewHTTPClient returns a client that sends requests to the URL base.
func NewHTTPClient(t *testing.T, client *http.Client, base string) *HTTPClient {
	return &HTTPClient{t, client, base}
}

// HTTP returns a client for a server's HTTP port in virtual time. Each call uses a new
// connection.
func HTTP(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *HTTPClient {
	dial := func(ctx context.Context, _, a string) (net.Conn, error) { return c.Network.Host("client").Dial(ctx, a) }
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	return &HTTPClient{t, &http.Client{Transport: transport}, "http://" + s.Host + ":7422"}
}

// HTTPOverTCP returns a client for the HTTP port of a server from [StartTCPServer].
func HTTPOverTCP(t *testing.T, n *raftnode.Node) *HTTPClient {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return &HTTPClient{t, &http.Client{Transport: transport}, "http://" + n.HTTPAddr()}
}

// HTTPProbe returns a client like a kubelet's probe, which verifies no certificate.
func HTTPProbe(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *HTTPClient {
	dial := func(ctx context.Context, _, a string) (net.Conn, error) { return c.Network.Host("probe").Dial(ctx, a) }
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	return &HTTPClient{t, &http.Client{Transport: transport}, "https://" + s.Host + ":7422"}
}

// Response is the response to one call.
type Response struct {
	t       *testing.T
	Request string
	Status  int
	Header  http.Header
	Body    []byte
}

// OK checks for status 200 and returns the decoded JSON, with numbers as json.Number.
func (a Response) OK() map[string]any {
	a.t.Helper()
	if a.Status != http.StatusOK {
		a.t.Errorf("%s: status %d: got %s, want 200", a.Request, a.Status, a.Body)
	}
	return a.JSON()
}

// JSON checks the content type and returns the decoded body.
func (a Response) JSON() map[string]any {
	a.t.Helper()
	out := map[string]any{}
	d := json.NewDecoder(bytes.NewReader(a.Body))
	d.UseNumber()
	if err := d.Decode(&out); err != nil {
		a.t.Errorf("%s: %q is not JSON: %v", a.Request, a.Body, err)
	}
	if got := a.Header.Get("Content-Type"); got != "application/json" {
		a.t.Errorf("%s: content type %q, want application/json", a.Request, got)
	}
	return out
}

// WantError checks the status, and the reason in both body and header. It returns the message and
// the metadata.
func (a Response) WantError(status int, reason apiv1.Reason) (message string, metadata map[string]any) {
	a.t.Helper()
	out := a.JSON()
	message, _ = out["message"].(string)
	found := ""
	details, _ := out["details"].([]any)
	for _, d := range details {
		d, _ := d.(map[string]any)
		if d["@type"] == "type.googleapis.com/google.rpc.ErrorInfo" && d["domain"] == apiv1.ErrorDomain {
			found, _ = d["reason"].(string)
			metadata, _ = d["metadata"].(map[string]any)
		}
	}
	if a.Status != status || found != string(reason) || a.Header.Get("Berth-Reason") != string(reason) || message == "" {
		a.t.Errorf("%s: status %d, reason %q, header %q; want %d, %s: %s",
			a.Request, a.Status, found, a.Header.Get("Berth-Reason"), status, reason, a.Body)
	}
	return message, metadata
}

// Field follows a path into decoded JSON. A numeric element indexes a list.
func Field(v any, path ...string) any {
	for _, p := range path {
		switch x := v.(type) {
		case map[string]any:
			v = x[p]
		case []any:
			i, err := strconv.Atoi(p)
			if err != nil || i >= len(x) {
				return nil
			}
			v = x[i]
		default:
			return nil
		}
	}
	return v
}

// IsPositive reports whether a JSON value is a string that holds a positive number.
func IsPositive(v any) bool {
	s, ok := v.(string)
	n, err := strconv.ParseUint(s, 10, 64)
	return ok && err == nil && n > 0
}

// BatchLookupPath is the path of a call that accepts large bodies.
const BatchLookupPath = "/v1/placements:batchLookup"

// DialHTTP connects a simulated host to the HTTP port of s1.
func DialHTTP(t *testing.T, c *raftnodetest.Cluster, host string) net.Conn {
	t.Helper()
	conn, err := c.Network.Host(host).Dial(t.Context(), "s1:7422")
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(5 * time.Minute))
	return conn
}

// SendPartialRequest sends a request's header and the start of its body, and nothing more.
func SendPartialRequest(t *testing.T, conn net.Conn, path, framing, start string) {
	t.Helper()
	if _, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n%s", path, framing, start); err != nil {
		t.Fatal(err)
	}
}
