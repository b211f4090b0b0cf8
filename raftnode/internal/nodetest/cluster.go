package nodetest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// WithCluster runs f with a cluster of n servers in virtual time. If change is not nil, it may
// modify a server's Config before each start.
func WithCluster(t *testing.T, n int, change func(*raftnode.Config), f func(*testing.T, *raftnodetest.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, n, change)
		defer c.Close()
		f(t, c)
	})
}

// WithMember runs f with a cluster in virtual time and a member m1 that hosts the kind file.
func WithMember(t *testing.T, servers int, change func(*raftnode.Config), f func(*testing.T, *raftnodetest.Cluster, *lookupclient.Client)) {
	t.Helper()
	WithCluster(t, servers, change, func(t *testing.T, c *raftnodetest.Cluster) {
		for _, s := range c.Servers {
			AwaitReady(t, c, s)
		}
		var addresses []string
		for _, s := range c.Servers {
			addresses = append(addresses, s.Node.GRPCAddr())
		}
		host := c.Network.Host("m1")
		client, _, leave := JoinFileHost(t, host.Dial, MemberNow, addresses...)
		defer leave()
		f(t, c, client)
	})
}

// JoinFileHost joins a member m1 that hosts the kind file. If dial is nil, it uses TCP. The returned
// function stops the member.
func JoinFileHost(
	t *testing.T, dial func(context.Context, string) (net.Conn, error), now func() time.Duration, servers ...string,
) (*lookupclient.Client, *lookupclient.Member, func()) {
	t.Helper()
	c, err := lookupclient.Open(lookupclient.Config{Servers: servers, Timeout: 20 * time.Second, Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	m, err := c.Join(ctx, lookupclient.MemberConfig{
		Name:    "m1",
		Address: "m1.example:9000",
		Kinds:   map[string]lookupclient.Kind{"file": {}},
		Labels:  map[string]string{"zone": "a"},
		Now:     now,
	})
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	return c, m, func() {
		m.Close()
		_ = c.Close()
	}
}

// AwaitReady waits until a server reports that it is ready.
func AwaitReady(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) {
	t.Helper()
	w := HTTP(t, c, s)
	for range 300 {
		if w.Get("/readyz").Status == http.StatusOK {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("%s is not ready after half a minute: %s", s.Name, w.Get("/readyz?verbose").Body)
}

// AwaitConvergence waits until the status shows the same digest and index for all servers.
func AwaitConvergence(t *testing.T, c *raftnodetest.Cluster, servers int) {
	t.Helper()
	for range 1000 {
		resp := Status(t, c, c.Leader(nil))
		digests := map[string]int{}
		for _, s := range resp.Servers {
			digests[fmt.Sprint(s.Index, s.Digest)]++
		}
		if len(resp.Servers) == servers && len(digests) == 1 {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("the status does not show %d servers with the same index and digest", servers)
}

// Status returns the cluster's status, which it requests from s.
func Status(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) *apiv1.StatusResponse {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	resp, err := apiv1.NewClusterClient(c.Dial("client", s)).Status(ctx, &apiv1.StatusRequest{})
	if err != nil {
		t.Fatalf("status from %s: %v", s.Name, err)
	}
	return resp
}

// DelayLinks delays all traffic between servers by d.
func DelayLinks(c *raftnodetest.Cluster, d time.Duration) {
	for _, from := range c.Servers {
		for _, to := range c.Others(from) {
			c.Network.Delay(from.Host, to.Host, d)
		}
	}
}

// MemberNow is the lease clock of a member in virtual time.
func MemberNow() time.Duration { return time.Duration(raftnodetest.Now()) }

// StartTCPServer starts a server on ephemeral local ports.
func StartTCPServer(t *testing.T, name string, join ...string) *raftnode.Node {
	t.Helper()
	n, err := raftnode.Open(raftnode.Config{
		Name: name, DataDir: t.TempDir(), RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0", Join: join,
		Version: "v1.2.3", Seams: raftnode.Seams{KeepProcess: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := n.Close(ctx); err != nil {
			t.Errorf("close %s: %v", name, err)
		}
	})
	return n
}

// StartFuzzServer starts one server on an in-memory network, with a member m1 that hosts the kind
// file.
func StartFuzzServer(f *testing.F) (*raftnodetest.Network, *grpc.ClientConn) {
	network := raftnodetest.NewNetwork()
	n, err := raftnode.Open(raftnode.Config{
		Name: "s1", DataDir: f.TempDir(), RaftAddress: "s1:7421", GRPCAddress: "s1:7420", HTTPAddress: "s1:7422", Insecure: true,
		Expect: 1, Seams: raftnode.Seams{Network: network.Host("s1"), KeepProcess: true},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := n.Close(context.Background()); err != nil {
			f.Error(err)
		}
	})
	client, err := lookupclient.Open(lookupclient.Config{
		Servers: []string{"s1:7420"},
		Timeout: 20 * time.Second,
		Dial:    network.Host("m1").Dial,
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = client.Close() })
	m, err := client.Join(context.Background(), lookupclient.MemberConfig{
		Name:    "m1",
		Address: "m1:1",
		Kinds:   map[string]lookupclient.Kind{"file": {}},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(m.Close)
	conn, err := grpc.NewClient("passthrough:///s1:7420",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(network.Host("client").Dial))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = conn.Close() })
	return network, conn
}

// Log collects a log.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// Count returns how often s occurs in the log.
func (l *Log) Count(s string) int { return l.Logged(regexp.QuoteMeta(s)) }

// Logged returns how often a regular expression matches in the log.
func (l *Log) Logged(pattern string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(regexp.MustCompile(pattern).FindAllString(l.text.String(), -1))
}

// Must returns v, and panics if err is not nil.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
