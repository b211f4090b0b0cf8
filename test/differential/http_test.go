package differential

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// clients is how many exchanges run at the same time.
const clients = 6

// TestDifferential shares one cluster between its parts. Changes kills a server.
func TestDifferential(t *testing.T) {
	c := startCluster(t)
	s := c.startService(t, &service{name: "lot"})
	secure := c.startService(t, &service{name: "secure", secure: true})
	streams := c.startService(t, &service{name: "streams", trust: newTrust(t)})
	rpc := c.startGRPC(t)
	a := c.startAgents(t)
	paths := slices.Concat(s.paths(), secure.paths(), streams.paths(), a.paths())
	t.Run("Exchanges", func(t *testing.T) { testExchanges(t, s.bare, paths) })
	t.Run("ServerTimeouts", func(t *testing.T) { testServerTimeouts(t, c) })
	t.Run("WebSockets", func(t *testing.T) { testWebSockets(t, s.bare, paths) })
	t.Run("Connect", func(t *testing.T) { testConnect(t, s, paths) })
	t.Run("GRPC", func(t *testing.T) { testGRPC(t, rpc, 80) })
	t.Run("Changes", func(t *testing.T) { testChanges(t, c, s, a, rpc) })
	t.Run("GRPCWithoutAServer", func(t *testing.T) { testGRPC(t, rpc, 20) })
}

func testExchanges(t *testing.T, bare string, paths []path) {
	rounds := 100
	if os.Getenv("TEST_LONG") != "" {
		rounds = 1500
	}
	seed := testseed.Get(t)
	var running sync.WaitGroup
	for i := range uint64(clients) {
		running.Go(func() {
			g := generator{rand.New(rand.NewPCG(seed, i))}
			for range rounds {
				x := g.exchange()
				compare(t, bare, paths, x, x.send)
			}
		})
	}
	running.Wait()
}

// The handlers lift the WriteTimeout of their server, and then outlast it.
func testServerTimeouts(t *testing.T, c *cluster) {
	const timeout = 2 * time.Second
	s := c.startService(t, &service{name: "timed", timeout: timeout})
	var running sync.WaitGroup
	for _, x := range []exchange{
		{method: "GET", parts: []int{100}},
		{method: "GET", parts: []int{100}, flush: true, http2: true, responseHeader: http.Header{"Content-Type": {"text/event-stream"}}},
	} {
		x.site = site{framework: frameworks[0]}
		x.key, x.header = "7", http.Header{}
		x.reading, x.status = readsFirst, http.StatusOK
		x.pause = timeout + timeout/10
		for _, p := range s.paths() {
			running.Go(func() { compare(t, s.bare, []path{p}, x, x.send) })
		}
	}
	running.Wait()
}

// finiteExchange returns an exchange that is no subscription, because those end with their owner.
// Many have a large body, which is in flight when an owner rejects it.
func (g generator) finiteExchange() exchange {
	x := g.exchange()
	if x.method == "GET" {
		x.responseHeader.Del("Content-Type")
	}
	if x.content == rawBytes && x.reading == readsFirst && g.oneIn(3) {
		x.size = 3 << 20
	}
	return x
}

// moveOne reports whether it has moved id.
func moveOne(t *testing.T, client *lookupclient.Client, id placement.Identity, to placement.MemberID) bool {
	var err error
	proctest.Eventually(func() bool {
		_, err = client.Move(t.Context(), lookupclient.MoveRequest{Identity: id, To: to})
		return !errors.Is(err, lookupclient.ErrUnsettled)
	})
	// An agent releases a new key if the service rejects its request, and a server's death may end a move.
	unplaced := errors.Is(err, lookupclient.ErrNotPlaced) || errors.Is(err, lookupclient.ErrFenced)
	if err != nil && !unplaced {
		t.Errorf("move %v to %s: %v", id, to, err)
	}
	return err == nil
}

// No request fails or runs twice while identities move, a server dies, and owners leave.
func testChanges(t *testing.T, c *cluster, s *service, a *agents, rpc *grpcSite) {
	paths := append(s.paths(), a.paths()[1:]...) // the first agent exits
	paths[0].relayed, paths[0].forwarder = true, true
	seed := testseed.Get(t)
	var done atomic.Bool
	var compared, called, moved atomic.Int64
	var running sync.WaitGroup
	defer running.Wait()
	defer done.Store(true)
	for i := range uint64(clients) {
		running.Go(func() {
			g := generator{rand.New(rand.NewPCG(seed, clients+i))}
			for !done.Load() {
				x := g.finiteExchange()
				compare(t, s.bare, paths, x, x.send)
				compared.Add(1)
			}
		})
	}
	running.Go(func() {
		g := generator{rand.New(rand.NewPCG(seed, 2*clients))}
		for !done.Load() {
			rpc.compare(t, g.unaryCall()) // a stream would end with its owner
			called.Add(1)
			time.Sleep(10 * time.Millisecond)
		}
	})
	awaitTraffic := func() {
		calls := called.Load()
		defer proctest.Await(t, "another gRPC call", func() bool { return called.Load() > calls })
		goal := compared.Load() + 2*clients
		proctest.Await(t, "more exchanges", func() bool { return compared.Load() >= goal })
	}
	client := c.client(t)
	move := func(ids []placement.Identity, to placement.MemberID) {
		var moving sync.WaitGroup
		for _, id := range ids {
			moving.Go(func() {
				if moveOne(t, client, id, to) {
					moved.Add(1)
				}
			})
		}
		moving.Wait()
		awaitTraffic()
	}
	for round := range 3 {
		if round == 2 {
			c.servers[seed%3].Kill() // it may be the leader
		}
		var moving sync.WaitGroup
		moving.Go(func() { moveOne(t, client, grpcIdentity, grpcMember((round+1)%2)) })
		move(s.identities(), s.other.name)
		moving.Wait()
		move(identitiesOf(agentKind), placement.MemberID(a.other.Name))
		move(s.identities(), s.owner.name)
		move(identitiesOf(agentKind), placement.MemberID(a.owner.Name))
	}
	a.owner.Signal(syscall.SIGTERM)
	check(t, s.owner.router.Member.Leave(t.Context()))
	check(t, rpc.members[1].Leave(t.Context()))
	if status := a.owner.Status(); status != 0 {
		t.Errorf("the agent exited with status %d, want 0", status)
	}
	awaitTraffic()
	t.Logf("compared %d exchanges and %d gRPC calls during %d moves", compared.Load(), called.Load(), moved.Load())
	if got, want := int(moved.Load()), 4*len(s.identities()); got < want {
		t.Errorf("got %d moves, want at least the %d before the server died", got, want)
	}
}
