package differential

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// clients is how many exchanges run at the same time.
const clients = 6

// TestDifferential shares one cluster between its parts. The last part kills a server.
func TestDifferential(t *testing.T) {
	c := startCluster(t)
	s := c.startService(t, "lot", 0)
	a := c.startAgents(t)
	paths := append(s.paths(), a.paths()...)
	t.Run("Exchanges", func(t *testing.T) { testExchanges(t, s.bare, paths) })
	t.Run("ServerTimeouts", func(t *testing.T) { testServerTimeouts(t, c) })
	t.Run("WebSockets", func(t *testing.T) { testWebSockets(t, s.bare, paths) })
	t.Run("Connect", func(t *testing.T) { testConnect(t, s, paths) })
	t.Run("GRPC", func(t *testing.T) { testGRPC(t, c) })
	t.Run("Changes", func(t *testing.T) { testChanges(t, c, s, a) })
}

func testExchanges(t *testing.T, bare string, paths []path) {
	rounds := 150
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
	s := c.startService(t, "timed", timeout)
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
	eventually(func() bool {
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
func testChanges(t *testing.T, c *cluster, s *service, a *agents) {
	paths := append(s.paths(), a.paths()[1:]...) // the first agent exits
	paths[0].relayed, paths[0].forwarder = true, true
	seed := testseed.Get(t)
	var done atomic.Bool
	var compared, moved atomic.Int64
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
	awaitTraffic := func() {
		goal := compared.Load() + 2*clients
		await(t, "more exchanges", func() bool { return compared.Load() >= goal })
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
			c.killServer(t, seed)
		}
		move(s.identities(), s.other.name)
		move(identitiesOf(agentKind), a.other.name)
		move(s.identities(), s.owner.name)
		move(identitiesOf(agentKind), a.owner.name)
	}
	check(t, a.owner.process.Signal(syscall.SIGTERM))
	check(t, s.owner.router.Member.Leave(t.Context()))
	check(t, a.owner.process.Wait())
	awaitTraffic()
	t.Logf("compared %d exchanges during %d moves", compared.Load(), moved.Load())
	if got, want := int(moved.Load()), 4*len(s.identities()); got < want {
		t.Errorf("got %d moves, want at least the %d before the server died", got, want)
	}
}
