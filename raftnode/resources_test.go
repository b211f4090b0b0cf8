package raftnode_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// metricSum returns the sum of the counters or gauges with this name.
func metricSum(t *testing.T, n *raftnode.Node, name string) (sum float64) {
	t.Helper()
	families, err := n.Metrics().Gather()
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.Metric {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
			return sum
		}
	}
	t.Fatalf("no metric %s: %v", name, err)
	return 0
}

func TestSnapshot_ShortageIsRetried(t *testing.T) {
	var short atomic.Bool
	short.Store(true)
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		c.Seams.SnapshotEntries = 1
		c.Seams.Write = func(what string) error {
			if what == "write snapshot" && short.Load() {
				return syscall.EMFILE
			}
			return nil
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		n := c.Leader(nil).Node
		time.Sleep(time.Minute)
		if failures, err := metricSum(t, n, "berth_snapshot_failures_total"), n.Ready(t.Context()); failures < 3 || failures > 8 || err != nil {
			t.Errorf("%v failures, readiness %v; want a few retries on a ready server", failures, err)
		}
		short.Store(false)
		time.Sleep(31 * time.Second)
		if metricSum(t, n, "berth_snapshot_size_bytes") == 0 {
			t.Error("there is no snapshot after the shortage")
		}
	})
}

// recordingQueue records the calls of Flush, and the exit.
type recordingQueue struct {
	mu    sync.Mutex
	calls []string
}

func (q *recordingQueue) Dropped() (server, audit uint64) { return 5, 2 }

func (q *recordingQueue) Flush() { q.record("flush") }

func (q *recordingQueue) record(call string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.calls = append(q.calls, call)
}

func TestLogQueue_FlushedBeforeExit(t *testing.T) {
	var q recordingQueue
	defer raftnode.SetExit(func(int) { q.record("exit") })()
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		c.LogQueue, c.Seams.KeepProcess = &q, false
		c.Seams.Write = func(what string) error {
			if what == "append to log" {
				return syscall.EIO
			}
			return nil
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		<-c.Servers[0].Node.Done()
		if got := metricSum(t, c.Servers[0].Node, "berth_log_lines_dropped_total"); got != 7 {
			t.Errorf("%v dropped lines, want 7", got)
		}
	})
	if want := []string{"flush", "exit"}; !slices.Equal(q.calls, want) {
		t.Errorf("got %v, want %v", q.calls, want)
	}
}

// Connections that leak on both ports neither break a member's stream nor keep a new one out.
func TestConnectionLimit_SparesMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const limit, leaked = 8, 30
	config := raftnode.Config{
		Name: "s1", DataDir: t.TempDir(), RaftAddress: "127.0.0.1:0", GRPCAddress: "127.0.0.1:0", HTTPAddress: "127.0.0.1:0",
		Timing: "local", MemberTTL: time.Hour, ConnectionsMax: limit, TLS: nodetest.NewIssuer(t, time.Hour)("s1", "127.0.0.1"),
	}
	keys, err := mtls.Open(config.TLS)
	if err != nil {
		t.Fatal(err)
	}
	n, err := raftnode.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close(context.Background())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for n.Ready(ctx) != nil && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	var dials atomic.Int32
	connect := func() *grpc.ClientConn {
		conn, err := grpc.NewClient(n.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				dials.Add(1)
				c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				if err != nil {
					return nil, err
				}
				return keys.Client(ctx, c, address, "h2")
			}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	join := func(name string) *grpc.ClientConn {
		conn := connect()
		stream, err := apiv1.NewMembersClient(conn).Session(ctx)
		if err == nil {
			err = stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Join{Join: &apiv1.Join{Member: &apiv1.Member{Name: name, Address: "m:1", Kinds: []string{"cart"}, Weight: 1}}}})
		}
		if err == nil {
			_, err = stream.Recv()
		}
		if err != nil {
			t.Fatalf("join %s: %v", name, err)
		}
		return conn
	}
	member := join("m1")
	for i := range leaked {
		if i%3 == 0 { // a busy connection: only a member's is spared
			watch, err := apiv1.NewPlacementsClient(connect()).Watch(ctx, &apiv1.WatchRequest{Snapshot: true})
			if err == nil {
				_, err = watch.Recv()
			}
			if err != nil {
				t.Fatal(err)
			}
			continue
		}
		address := []string{n.GRPCAddr(), n.HTTPAddr()}[i%2]
		c, err := net.Dial("tcp", address)
		if err == nil {
			c, err = keys.Client(ctx, c, address) // waits until the server has accepted it
		}
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	join("m2")
	before := dials.Load()
	if _, err := apiv1.NewClusterClient(member).ServerStatus(ctx, &apiv1.ServerStatusRequest{}); err != nil || dials.Load() != before {
		t.Errorf("the member's connection was closed: %v", err)
	}
	if open, evicted := metricSum(t, n, "berth_client_connections"), metricSum(t, n, "berth_client_connections_evicted_total"); open > limit || evicted == 0 {
		t.Errorf("%v connections are open and %v were evicted, want at most %d open", open, evicted, limit)
	}
}
