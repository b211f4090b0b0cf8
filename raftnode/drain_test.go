package raftnode_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// idleConn connects, sends text, and then neither reads nor writes.
func idleConn(t *testing.T, c *raftnodetest.Cluster, address, text string) net.Conn {
	t.Helper()
	conn, err := c.Network.Host("idle").Dial(t.Context(), address)
	if err == nil && text != "" {
		_, err = io.WriteString(conn, text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func wantQuickStop(t *testing.T, s *raftnodetest.Server) {
	t.Helper()
	synctest.Wait()
	begin := time.Now()
	s.Stop()
	if time.Since(begin) > 500*time.Millisecond {
		t.Errorf("the server took %v to stop, want at most 500ms", time.Since(begin))
	}
}

func TestDrain_IdleConnection(t *testing.T) {
	const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	for _, tt := range []struct {
		name, address, text string
		age                 time.Duration
	}{
		{"HTTP, nothing sent", "s1:7422", "", 0},
		{"HTTP, half a header", "s1:7422", "GET /livez HT", time.Second},
		{"HTTP, after a request", "s1:7422", "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\nGET /", time.Second},
		{"gRPC, nothing sent", "s1:7420", "", 0},
		{"gRPC, half a preface", "s1:7420", "PRI * ", time.Second},
		{"gRPC, no call", "s1:7420", http2.ClientPreface + emptySettings, time.Second},
		{"gRPC, no call for long", "s1:7420", http2.ClientPreface + emptySettings, 11 * time.Second},
		{"Raft, nothing sent", "s1:7421", "", 0},
	} {
		run := func(t *testing.T, c *raftnodetest.Cluster) {
			s := c.Leader(nil)
			defer idleConn(t, c, tt.address, tt.text).Close()
			time.Sleep(tt.age + 10*time.Millisecond)
			defer idleConn(t, c, tt.address, "").Close()
			wantQuickStop(t, s)
		}
		t.Run(tt.name, func(t *testing.T) { nodetest.WithCluster(t, 1, nil, run) })
		if tt.text == "" {
			t.Run(tt.name+", TLS", func(t *testing.T) {
				nodetest.WithTLS(t, func(t *testing.T, c *raftnodetest.Cluster, _ func(string, ...string) mtls.Files) { run(t, c) })
			})
		}
	}
	t.Run("gRPC, health watch", func(t *testing.T) {
		nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
			s := c.Leader(nil)
			watch, err := healthpb.NewHealthClient(c.Dial("idle", s)).Watch(t.Context(), &healthpb.HealthCheckRequest{})
			if err == nil {
				_, err = watch.Recv()
			}
			if err != nil {
				t.Fatal(err)
			}
			wantQuickStop(t, s)
		})
	})
}

// Calls in flight on both ports get their responses, and neither port waits for the other.
func TestDrain_CallsFinish(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		conn := c.Dial("client", s)
		locks := apiv1.NewLocksClient(conn)
		if _, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: "l", Holder: "first"}); err != nil {
			t.Fatal(err)
		}
		waited := make(chan error, 1)
		go func() {
			_, err := locks.AcquireLock(context.Background(), &apiv1.AcquireLockRequest{Name: "l", Holder: "second", Wait: durationpb.New(time.Second)})
			waited <- err
		}()
		slow := idleConn(t, c, "s1:7422", "POST /v1/locks/other:acquire HTTP/1.1\r\nHost: localhost\r\nContent-Length: 15\r\n\r\n")
		defer slow.Close()
		defer idleConn(t, c, "s1:7420", "").Close()
		time.Sleep(100 * time.Millisecond)
		stopped := make(chan struct{})
		go func() { s.Stop(); close(stopped) }()
		time.Sleep(100 * time.Millisecond)
		if conn.GetState() == connectivity.Ready {
			t.Error("the gRPC client got no GOAWAY")
		}
		if reason, _, _ := apiv1.ReasonOf(<-waited); reason == "" {
			t.Error("the gRPC call was interrupted, want a response with a reason")
		}
		time.Sleep(time.Second)
		_, _ = io.WriteString(slow, `{"holder":"me"}`)
		if resp, err := http.ReadResponse(bufio.NewReader(slow), nil); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("the HTTP request: got %v, %v, want status 200", resp, err)
		}
		<-stopped
	})
}
