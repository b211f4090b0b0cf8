package raftnode_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// The benchmarks run in real time, over loopback TCP, with data in the temporary directory.

// benchServer is the configuration of a server in a benchmark.
type benchServer struct {
	Name, Dir, Raft, GRPC, HTTP string
	Join                        []string
	MemberTTL                   time.Duration // zero means one hour
}

func (s *benchServer) config() raftnode.Config {
	ttl := s.MemberTTL
	if ttl == 0 {
		ttl = time.Hour
	}
	return raftnode.Config{
		Name: s.Name, DataDir: s.Dir, RaftAddress: s.Raft, GRPCAddress: s.GRPC, HTTPAddress: s.HTTP,
		Join: s.Join, Expect: len(s.Join), MemberTTL: ttl,
	}
}

func benchServers(b *testing.B) []*benchServer {
	b.Helper()
	var servers []*benchServer
	var join []string
	for i := range 3 {
		s := &benchServer{Name: fmt.Sprint("s", i+1), Dir: b.TempDir(), Raft: freeport.Address(b), GRPC: freeport.Address(b), HTTP: freeport.Address(b)}
		servers, join = append(servers, s), append(join, s.Raft)
	}
	for _, s := range servers {
		s.Join = join
	}
	return servers
}

func dial(b *testing.B, address string) *grpc.ClientConn {
	b.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		b.Fatal(err)
	}
	return conn
}

const processEnv = "BERTH_TEST_SERVER"

// TestMain runs this binary as a server if a benchmark has started it as a child process, which the
// benchmark can kill. In tests, servers keep their files in memory if possible.
func TestMain(m *testing.M) {
	if given := os.Getenv(processEnv); given != "" {
		if err := serveProcess(given); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(scratch.Tests(m))
}

// serveProcess runs a server until standard input is closed.
func serveProcess(given string) error {
	var s benchServer
	if err := json.Unmarshal([]byte(given), &s); err != nil {
		return err
	}
	n, err := raftnode.Open(s.config())
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	return n.Wait()
}

// process is a server that runs in a child process.
type process struct {
	*benchServer
	cmd  *exec.Cmd
	conn *grpc.ClientConn
}

func (p *process) start(b *testing.B) {
	b.Helper()
	given, err := json.Marshal(p.benchServer)
	if err != nil {
		b.Fatal(err)
	}
	p.cmd = exec.Command(os.Args[0])
	p.cmd.Env = append(os.Environ(), processEnv+"="+string(given))
	if _, err := p.cmd.StdinPipe(); err != nil {
		b.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		b.Fatal(err)
	}
	p.conn = dial(b, p.GRPC)
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	_ = p.conn.Close()
}

// leaderOf waits until the servers agree on a leader, and returns it and the followers.
func leaderOf(b *testing.B, processes []*process) (leader *process, others []*process) {
	b.Helper()
	for begin := time.Now(); time.Since(begin) < time.Minute; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		resp, err := apiv1.NewClusterClient(processes[0].conn).Status(ctx, &apiv1.StatusRequest{})
		cancel()
		if err != nil || !resp.Healthy || len(resp.Servers) != len(processes) {
			continue
		}
		level := 0
		for _, s := range resp.Servers {
			if s.Index == resp.Servers[0].Index {
				level++
			}
		}
		if level != len(processes) {
			continue
		}
		for _, p := range processes {
			if p.Name == resp.Leader {
				leader = p
			} else {
				others = append(others, p)
			}
		}
		return leader, others
	}
	b.Fatal("the servers do not agree within a minute")
	return nil, nil
}

func reportPercentile(b *testing.B, took []time.Duration, p int, unit time.Duration, name string) {
	if len(took) == 0 {
		return
	}
	slices.Sort(took)
	d := took[(len(took)-1)*p/100]
	name = fmt.Sprintf("p%d-%s", p, name)
	if p == 100 {
		name = "max" + name[len("p100"):]
	}
	b.ReportMetric(float64(d)/float64(unit), name)
}

// runLoad calls do b.N times, spread over concurrent callers, and reports latency and throughput.
// Each call counts as each operations.
func runLoad(b *testing.B, unit string, callers, each int, do func(n int) error) {
	took := make([][]time.Duration, callers)
	var next atomic.Int64
	var tasks sync.WaitGroup
	b.ResetTimer()
	for i := range callers {
		tasks.Go(func() {
			for n := next.Add(1); n <= int64(b.N); n = next.Add(1) {
				begin := time.Now()
				if err := do(int(n)); err != nil {
					b.Error(err)
					return
				}
				took[i] = append(took[i], time.Since(begin))
			}
		})
	}
	tasks.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N*each)/b.Elapsed().Seconds(), unit)
	all := slices.Concat(took...)
	reportPercentile(b, all, 50, time.Microsecond, "us")
	reportPercentile(b, all, 99, time.Microsecond, "us")
	b.ReportMetric(0, "ns/op")
}

// openBenchNode starts a server in this process, which stops with the benchmark.
func openBenchNode(b *testing.B, s *benchServer) *raftnode.Node {
	b.Helper()
	n, err := raftnode.Open(s.config())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = n.Close(ctx)
	})
	return n
}

// benchCluster starts three servers in this process, and returns the leader.
func benchCluster(b *testing.B) *raftnode.Node {
	b.Helper()
	var nodes []*raftnode.Node
	for _, s := range benchServers(b) {
		nodes = append(nodes, openBenchNode(b, s))
	}
	for ; ; time.Sleep(time.Millisecond) {
		if i := slices.IndexFunc(nodes, (*raftnode.Node).IsLeader); i >= 0 {
			return nodes[i]
		}
	}
}
