//go:build system && linux

package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
)

// behindNginx starts nginx with a bare proxy_pass to address, and returns a client of it.
func behindNginx(t *testing.T, address string) *nodetest.HTTPClient {
	t.Helper()
	dir := t.TempDir()
	socket, config := filepath.Join(dir, "s"), filepath.Join(dir, "nginx.conf")
	text := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
		http { access_log off; client_body_temp_path 1; proxy_temp_path 2; fastcgi_temp_path 3; uwsgi_temp_path 4; scgi_temp_path 5;
		server { listen unix:%s; location / { proxy_pass http://%s; } } }`, socket, address)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	nginx := exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", config)
	nginx.Stderr = t.Output()
	if err := nginx.Start(); err != nil {
		t.Fatalf("this test needs nginx: %v", err)
	}
	t.Cleanup(func() { _ = nginx.Wait() })
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
			if conn, err := new(net.Dialer).DialContext(ctx, "unix", socket); err == nil || time.Now().After(deadline) {
				return conn, err
			}
		}
	}
	return nodetest.NewHTTPClient(t, &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 30 * time.Second}, "http://nginx")
}

func TestNginx(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	_, _, leave := nodetest.JoinFileHost(t, nil, nil, n.GRPCAddr())
	defer leave()
	w := behindNginx(t, n.HTTPAddr())

	watch, err := w.Client.Get(w.BaseURL + "/v1/placements:watch?kind=file&types=settled")
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Body.Close()
	w.Get("/v1/placements/file/a//b").WantError(http.StatusNotFound, apiv1.ReasonNotPlaced)
	w.Do("POST", "/v1/placements/file/a//b:place", "{}").OK()
	for lines := bufio.NewScanner(watch.Body); !strings.Contains(lines.Text(), `"key":"a//b"`); {
		if !lines.Scan() {
			t.Fatalf("the event did not arrive: %v", lines.Err())
		}
	}
	if a := w.Get("/v1/snapshot"); a.Status != http.StatusOK || len(a.Body) == 0 || a.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("snapshot: got %d, %d bytes, %v, want 200, a body and no-store", a.Status, len(a.Body), a.Header)
	}
}
