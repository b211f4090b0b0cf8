package raftnode_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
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

// acknowledged writes until one of the servers acknowledges a write. The cluster has no members, so
// the placement is rejected. But it is the state machine that rejects it, so its entry is committed
// like any other.
func acknowledged(b *testing.B, servers []*process) (at time.Time) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var tasks sync.WaitGroup
	var done atomic.Bool
	for _, s := range servers {
		tasks.Go(func() {
			for ctx.Err() == nil {
				_, err := apiv1.NewPlacementsClient(s.conn).Place(ctx, &apiv1.PlaceRequest{Kind: "cart", Key: "1"})
				if r, _, _ := apiv1.ReasonOf(err); r == apiv1.ReasonNoEligibleMember {
					done.Store(true)
					cancel()
				}
			}
		})
	}
	<-ctx.Done()
	at = time.Now()
	tasks.Wait()
	if !done.Load() {
		b.Error("nothing was acknowledged for a minute")
	}
	return at
}

// BenchmarkFailover kills the leader of three processes twenty times. It reports the time until a
// client of the other servers gets a write acknowledged.
func BenchmarkFailover(b *testing.B) {
	const kills = 20
	var processes []*process
	for _, s := range benchServers(b) {
		p := &process{benchServer: s}
		p.start(b)
		defer p.kill()
		processes = append(processes, p)
	}
	var took []time.Duration
	b.ResetTimer()
	for range kills {
		leader, others := leaderOf(b, processes)
		acknowledged(b, others)
		time.Sleep(rand.N(500 * time.Millisecond)) // a random point between two heartbeats
		begin := time.Now()
		leader.kill()
		took = append(took, acknowledged(b, others).Sub(begin))
		leader.start(b)
	}
	b.StopTimer()
	leaderOf(b, processes)
	for _, p := range []int{50, 90, 100} {
		reportPercentile(b, took, p, time.Millisecond, "ms")
	}
	b.ReportMetric(0, "ns/op")
}

func reportPercentile(b *testing.B, took []time.Duration, p int, unit time.Duration, name string) {
	if len(took) == 0 {
		return
	}
	slices.Sort(took)
	d := took[(len(took)-1)*p/100]
	if name = fmt.Sprintf("p%d-%s", p, name); p == 100 {
		name = "max" + name[len("p100"):]
	}
	b.ReportMetric(float64(d)/float64(unit), name)
}

// load runs do b.N times, spread over concurrent callers, and reports throughput and latency.
func load(b *testing.B, callers, each int, do func(n int) error) {
	loadOf(b, "lookups/s", callers, each, do)
}

// loadOf is like load, with another unit.
func loadOf(b *testing.B, unit string, callers, each int, do func(n int) error) {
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

const benchIdentities = 10_000

func benchKey(n int) string {
	n %= benchIdentities
	return fmt.Sprintf("%08x-0000-4000-8000-%012x", uint32(n*2654435761), n)
}

// BenchmarkLookup measures linearizable lookups of settled identities:
//   - index: in the server's process, with ReadIndex.
//   - grpc: over gRPC, under a read lease.
//   - proved: over gRPC, with ReadIndex.
//   - batch: 64 per gRPC call, under a read lease.
//   - ping: the baseline, a one-byte round trip over TCP.
func BenchmarkLookup(b *testing.B) {
	outer := b // its cleanup closes the servers
	nodes := map[string]*raftnode.Node{}
	start := func() {
		if len(nodes) > 0 {
			return
		}
		nodes["leader"], nodes["follower"] = lookupCluster(outer)
	}
	b.Run("ping/callers=1", benchPing)
	for _, at := range []string{"leader", "follower"} {
		for _, callers := range []int{1, 64, 512} {
			b.Run(fmt.Sprintf("index/%s/callers=%d", at, callers), func(b *testing.B) {
				start()
				load(b, callers, 1, func(n int) error {
					v, err := nodes[at].FreshView(context.Background())
					if err != nil {
						return err
					}
					if e, _ := v.Lookup(placement.Identity{Kind: "cart", Key: benchKey(n)}); e.Phase != placement.Settled {
						return fmt.Errorf("%s is %v", benchKey(n), e.Phase)
					}
					return nil
				})
			})
		}
		for _, level := range []apiv1.Level_Name{apiv1.Level_LEASED, apiv1.Level_LEADER} {
			name := map[apiv1.Level_Name]string{apiv1.Level_LEASED: "grpc", apiv1.Level_LEADER: "proved"}[level]
			for _, callers := range []int{1, 64, 512} {
				b.Run(fmt.Sprintf("%s/%s/callers=%d", name, at, callers), func(b *testing.B) {
					start()
					conn := dial(b, nodes[at].GRPCAddr())
					defer conn.Close()
					client := apiv1.NewPlacementsClient(conn)
					load(b, callers, 1, func(n int) error {
						_, err := client.Lookup(context.Background(), &apiv1.LookupRequest{Kind: "cart", Key: benchKey(n), Level: level})
						return err
					})
				})
			}
		}
		b.Run(fmt.Sprintf("batch/%s/callers=64", at), func(b *testing.B) {
			start()
			conn := dial(b, nodes[at].GRPCAddr())
			defer conn.Close()
			client := apiv1.NewPlacementsClient(conn)
			load(b, 64, 64, func(n int) error {
				req := &apiv1.BatchLookupRequest{}
				for i := range 64 {
					req.Identities = append(req.Identities, &apiv1.Identity{Kind: "cart", Key: benchKey(n*64 + i)})
				}
				_, err := client.BatchLookup(context.Background(), req)
				return err
			})
		})
	}
}

// BenchmarkClientLookup compares the client's Lookup, which batches concurrent lookups, with one
// call for each.
func BenchmarkClientLookup(b *testing.B) {
	_, follower := lookupCluster(b)
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{follower.GRPCAddr()}})
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	api := apiv1.NewPlacementsClient(client.Conn())
	for _, callers := range []int{1, 8, 64, 512} {
		b.Run(fmt.Sprintf("batching/callers=%d", callers), func(b *testing.B) {
			load(b, callers, 1, func(n int) error {
				_, err := client.Lookup(context.Background(), placement.Identity{Kind: "cart", Key: benchKey(n)})
				return err
			})
		})
		b.Run(fmt.Sprintf("alone/callers=%d", callers), func(b *testing.B) {
			load(b, callers, 1, func(n int) error {
				_, err := api.Lookup(context.Background(), &apiv1.LookupRequest{Kind: "cart", Key: benchKey(n)}, grpc.Header(&metadata.MD{}))
				return err
			})
		})
	}
}

// lookupCluster starts three servers in this process and settles identities. The servers stop with
// the benchmark.
func lookupCluster(b *testing.B) (leader, follower *raftnode.Node) {
	b.Helper()
	leader, follower = benchCluster(b)
	settle(b, leader)
	return leader, follower
}

// benchCluster starts three servers in this process, which stop with the benchmark. change may
// modify each server's Config.
func benchCluster(b *testing.B, change ...func(*raftnode.Config)) (leader, follower *raftnode.Node) {
	b.Helper()
	var nodes []*raftnode.Node
	for _, s := range benchServers(b) {
		config := s.config()
		for _, f := range change {
			f(&config)
		}
		n, err := raftnode.Open(config)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_ = n.Close(ctx)
		})
		nodes = append(nodes, n)
	}
	for leader == nil {
		time.Sleep(time.Millisecond)
		for _, n := range nodes {
			if n.Leads() {
				leader = n
			}
		}
	}
	for _, n := range nodes {
		if n != leader {
			follower = n
		}
	}
	return leader, follower
}

func settle(b *testing.B, leader *raftnode.Node) {
	b.Helper()
	propose := func(bodies []fsm.Body) []fsm.Result {
		var commands [][]byte
		for _, body := range bodies {
			command, err := fsm.Encode(fsm.Command{Body: body})
			if err != nil {
				b.Fatal(err)
			}
			commands = append(commands, command)
		}
		outcomes, err := leader.Group().ProposeAll(context.Background(), commands)
		if err != nil {
			b.Fatal(err)
		}
		var results []fsm.Result
		for _, o := range outcomes {
			if o.Err != nil || o.Result.Verdict != placement.Done {
				b.Fatalf("%v, %v", o.Result.Verdict, o.Err)
			}
			results = append(results, o.Result)
		}
		return results
	}
	propose([]fsm.Body{&fsm.Join{Member: placement.Member{ID: "m", Address: "h:1", Kinds: []string{"cart"}}}})
	for at := 0; at < benchIdentities; at += 500 {
		var places, confirms []fsm.Body
		for n := at; n < at+500; n++ {
			places = append(places, &fsm.Place{Identity: placement.Identity{Kind: "cart", Key: benchKey(n)}})
		}
		for i, r := range propose(places) {
			id := placement.Identity{Kind: "cart", Key: benchKey(at + i)}
			confirms = append(confirms, &fsm.Confirm{Identity: id, Incarnation: r.Entry.Owner, Epoch: r.Entry.Epoch})
		}
		propose(confirms)
	}
}

func benchPing(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		// returns when the connection closes; the wrapper prevents splice
		_, _ = io.Copy(c, struct{ io.Reader }{c})
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	load(b, 1, 1, func(int) error {
		var x [1]byte
		if _, err := c.Write(x[:]); err != nil {
			return err
		}
		_, err := io.ReadFull(c, x[:])
		return err
	})
}
