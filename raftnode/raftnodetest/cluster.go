package raftnodetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// Cluster is a set of servers on an in-memory network, for tests in virtual time. Create and close
// it inside one [testing/synctest] bubble. The servers are named s1, s2 and so on, and each runs on
// a host of the same name.
type Cluster struct {
	// Network connects the servers. Clients use their own hosts on it.
	Network *Network
	// Servers lists all servers, including those that are not running.
	Servers []*Server

	t       testing.TB
	change  func(*raftnode.Config)
	created time.Time
	conns   []*grpc.ClientConn
}

// Server is one server of a [Cluster]. Its name and data directory survive restarts. Node is nil
// while it is not running.
type Server struct {
	Name string
	Dir  string
	// Host is the server's host name on the network.
	Host string
	Node *raftnode.Node

	cluster *Cluster
}

// NewCluster starts n servers that form a cluster. If change is not nil, it may modify a server's
// Config before each start.
func NewCluster(t testing.TB, n int, change func(*raftnode.Config)) *Cluster {
	t.Helper()
	c := &Cluster{Network: NewNetwork(), t: t, change: change, created: time.Now()}
	for i := range n {
		c.Add(fmt.Sprint("s", i+1))
	}
	for _, s := range c.Servers {
		s.Start()
	}
	return c
}

// Add adds a server without starting it.
func (c *Cluster) Add(name string) *Server {
	s := &Server{Name: name, Dir: c.t.TempDir(), Host: name, cluster: c}
	c.Servers = append(c.Servers, s)
	return s
}

// Config returns the configuration with which the server is started.
func (s *Server) Config() raftnode.Config {
	config := raftnode.Config{
		Name: s.Name, DataDir: s.Dir, RaftAddress: s.Host + ":7421", GRPCAddress: s.Host + ":7420", HTTPAddress: s.Host + ":7422",
		Expect: len(s.cluster.Servers), Insecure: true, Development: true,
		Seams: raftnode.Seams{Network: s.cluster.Network.Host(s.Host), Now: Now, KeepProcess: true},
	}
	// With this strategy, an identity's owner does not depend on the order in which a test's goroutines run.
	config.Seams.DefaultStrategy = placement.StrategyDefault
	for _, o := range s.cluster.Servers {
		config.Join = append(config.Join, o.Host+":7421")
	}
	if s.cluster.change != nil {
		s.cluster.change(&config)
	}
	return config
}

// epoch is the origin of the lease clock. It precedes the start time of every bubble.
var epoch = time.Unix(0, 0)

// Now is the lease clock in virtual time.
func Now() lease.Instant { return lease.Instant(time.Since(epoch)) }

// TryStart starts the server and returns the error of [raftnode.Open].
func (s *Server) TryStart() error {
	n, err := raftnode.Open(s.Config())
	if err != nil {
		return err
	}
	s.Node = n
	return nil
}

// Start starts the server, and fails the test on an error.
func (s *Server) Start() {
	s.cluster.t.Helper()
	if err := s.TryStart(); err != nil {
		s.cluster.t.Fatalf("start %s: %v", s.Name, err)
	}
}

// Stop shuts the server down gracefully, if it is running.
func (s *Server) Stop() {
	if s.Node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := s.Node.Close(ctx); err != nil {
		if _, ok := errors.AsType[*raftnode.RefusedError](err); !ok {
			s.cluster.t.Errorf("close %s: %v", s.Name, err)
		}
	}
	s.Node = nil
}

// Kill simulates a crash: the server's connections break immediately, its ports refuse new ones, and
// it notifies no peer.
func (s *Server) Kill() {
	revive := s.cluster.Network.Kill(s.Host)
	s.Stop()
	revive()
	for _, o := range s.cluster.Servers {
		s.cluster.Network.Cut(s.Host, o.Host, false)
		s.cluster.Network.Cut(o.Host, s.Host, false)
	}
}

// Isolate partitions the server from the other servers, or heals the partition. Clients can still
// reach it.
func (s *Server) Isolate(cut bool) {
	for _, o := range s.cluster.Servers {
		if o != s {
			s.cluster.Network.Cut(s.Host, o.Host, cut)
			s.cluster.Network.Cut(o.Host, s.Host, cut)
		}
	}
}

// Close heals the partitions between servers, closes the client connections and stops all servers.
func (c *Cluster) Close() {
	for _, s := range c.Servers {
		s.Isolate(false)
	}
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	for _, s := range c.Servers {
		s.Stop()
	}
}

// Leader waits up to a minute for a server other than the given one to become leader, and returns
// it. other may be nil.
func (c *Cluster) Leader(other *Server) *Server {
	c.t.Helper()
	for range 60_000 {
		for _, s := range c.Servers {
			if s != other && s.Node != nil && s.Node.IsLeader() {
				return s
			}
		}
		time.Sleep(time.Millisecond)
	}
	c.t.Fatal("no leader after one minute")
	return nil
}

// Others returns the running servers, except the given ones.
func (c *Cluster) Others(not ...*Server) (out []*Server) {
next:
	for _, s := range c.Servers {
		for _, x := range not {
			if s == x {
				continue next
			}
		}
		if s.Node != nil {
			out = append(out, s)
		}
	}
	return out
}

// Dial returns a gRPC connection from a client's host to a server. [Cluster.Close] closes it.
func (c *Cluster) Dial(host string, s *Server) *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+s.Host+":7420", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, a string) (net.Conn, error) { return c.Network.Host(host).Dial(ctx, a) }))
	if err != nil {
		c.t.Fatal(err)
	}
	c.conns = append(c.conns, conn)
	return conn
}

// Save downloads a snapshot from the leader and returns the decoded state.
func (c *Cluster) Save() *snapshot.View {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stream, err := apiv1.NewSnapshotsClient(c.Dial("saver", c.Leader(nil))).Save(ctx, &apiv1.SaveRequest{FeatureLevel: fsm.FeatureLevel})
	if err != nil {
		c.t.Fatal(err)
	}
	var b bytes.Buffer
	for {
		part, err := stream.Recv()
		if err == io.EOF {
			break
		}
		if err != nil {
			c.t.Fatal(err)
		}
		b.Write(part.Data)
	}
	v, err := snapshot.Decode(&b)
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// Restore kills all servers and starts them at the same addresses as a new cluster. The first
// server is restored from v, and the others get empty data directories. Sessions and locks are
// dropped.
func (c *Cluster) Restore(v *snapshot.View) {
	c.t.Helper()
	c.restore(v, false)
}

// RestoreKeepingLocks is like [Cluster.Restore], but keeps sessions and locks.
func (c *Cluster) RestoreKeepingLocks(v *snapshot.View) {
	c.t.Helper()
	c.restore(v, true)
}

func (c *Cluster) restore(v *snapshot.View, keepLocks bool) {
	c.t.Helper()
	for _, s := range c.Servers {
		s.Kill()
		s.Dir = c.t.TempDir()
	}
	first := c.Servers[0]
	// Virtual time begins in the year 2000, which Restore rejects.
	now := raftnode.ClockStart().Add(time.Since(c.created))
	config := raftnode.RestoreConfig{Name: first.Name, DataDir: first.Dir, View: v, KeepLocks: keepLocks, Now: now}
	if _, err := raftnode.Restore(config); err != nil {
		c.t.Fatal(err)
	}
	for _, s := range c.Servers {
		s.Start()
	}
}
