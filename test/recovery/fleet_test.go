package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// This file runs the servers and the members.

const (
	grpcPort, httpPort = ":7420", ":7422"
	// fleetHost is the host of all members, and sharedName a name for all servers.
	fleetHost, sharedName = "fleet", "berth"
	kind                  = "room"
	pollInterval          = 100 * time.Millisecond
)

// calm is how long all members must keep their leases before the fleet counts as recovered. It outlasts a
// lease, and in long tests also the redials that clients postpone.
var calm = time.Duration(longtest.Rounds(15, 6)) * time.Second

var serverNames = []string{"s1", "s2", "s3"}

// way is how members reach the servers.
type way string

const (
	direct   way = "direct"
	headless way = "headless"      // one name has the addresses of all servers
	balanced way = "load-balancer" // one address leads to each server in turn
)

type setup struct {
	keys    keyType
	size    int // the members that the servers pay for
	running int // the members that run
	way     way
}

func (s setup) label() string { return fmt.Sprint(s.keys.name, "-", s.size, "-", s.way) }

type fleet struct {
	setup
	t       *testing.T
	cluster *raftnodetest.Cluster
	costs   costs
	files   mtls.Files   // of all clients
	dials   atomic.Int64 // through the load balancer
	joins   sync.WaitGroup
	ctx     context.Context

	mu      sync.Mutex
	clients []*lookupclient.Client
	members []*lookupclient.Member // in the order in which they have joined
}

// run calls test with three servers that have a leader, and no members.
func run(t *testing.T, s setup, test func(*fleet)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := &fleet{setup: s, t: t, ctx: ctx, costs: costs{keys: s.keys}}
		f.startServers()
		defer f.close()
		defer cancel()
		f.cluster.Leader(nil)
		time.Sleep(3 * time.Second) // the servers register
		test(f)
	})
}

func (f *fleet) startServers() {
	ca, _, err := mtls.OpenAuthority(f.t.TempDir())
	must.Succeed(f.t, err)
	f.files = must.Value(ca.IssueProfile("shop", time.Hour, mtls.Profile{Role: role.Admin}))
	files := map[string]mtls.Files{}
	for _, name := range serverNames {
		files[name] = must.Value(ca.IssueProfile(name, time.Hour, mtls.Profile{Role: role.Server, Hosts: []string{name, sharedName}}))
	}
	f.cluster = raftnodetest.NewCluster(f.t, len(serverNames), func(c *raftnode.Config) {
		c.TLS, c.Insecure = files[c.Name], false
		c.Seams.Network = &machine{Host: c.Seams.Network.(*raftnodetest.Host), costs: &f.costs}
	})
}

func (f *fleet) close() {
	f.costs.scale.Store(0)
	f.joins.Wait()
	for _, m := range f.members {
		m.Close()
	}
	for _, c := range f.clients {
		_ = c.Close()
	}
	f.cluster.Close()
	time.Sleep(10 * time.Minute) // the run queues drain
}

// startCharging ends the set-up, in which clients cost the servers nothing.
func (f *fleet) startCharging() {
	f.costs.signatures.Store(0)
	f.costs.scale.Store(int64(f.size / f.running))
}

// open returns a new client with a cache.
func (f *fleet) open() *lookupclient.Client {
	config := lookupclient.Config{
		Servers: []string{sharedName + grpcPort}, TLS: f.files, Dial: f.dial,
		Cache: 100, Logger: slog.New(slog.DiscardHandler),
	}
	switch f.way {
	case direct:
		config.Servers = []string{"s1" + grpcPort, "s2" + grpcPort, "s3" + grpcPort}
	case headless:
		config.LookupHost = lookUp
	}
	client := must.Value(lookupclient.Open(config))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.clients = append(f.clients, client)
	return client
}

// subnet gives server s1 the address 10.0.0.1, and so on.
const subnet = "10.0.0."

func lookUp(_ context.Context, name string) ([]string, error) {
	if name == sharedName {
		return []string{subnet + "1", subnet + "2", subnet + "3"}, nil
	}
	return []string{strings.Replace(name, "s", subnet, 1)}, nil
}

func (f *fleet) dial(ctx context.Context, address string) (c net.Conn, err error) {
	host := f.cluster.Network.Host(fleetHost)
	if address != sharedName+grpcPort {
		return host.Dial(ctx, strings.Replace(address, subnet, "s", 1))
	}
	first := int(f.dials.Add(1))
	for i := range serverNames {
		if c, err = host.Dial(ctx, serverNames[(first+i)%len(serverNames)]+grpcPort); err == nil {
			break
		}
	}
	return c, err
}

// join adds a member with its own client.
func (f *fleet) join(name string) {
	client := f.open()
	m, err := client.Join(f.ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{kind: {}},
		Now: func() time.Duration { return time.Duration(raftnodetest.Now()) },
	})
	if err != nil {
		if f.ctx.Err() == nil {
			f.t.Errorf("join %s: %v", name, err)
		}
		return
	}
	f.mu.Lock()
	f.members = append(f.members, m)
	f.mu.Unlock()
	_, _ = client.Lookup(f.ctx, placement.Identity{Kind: kind, Key: "none"}) // only starts the cache's watch
}

// joinInTurn joins members over the time of a lease, so that their renewals are spread.
func (f *fleet) joinInTurn(count int) {
	for i := range count {
		f.join(fmt.Sprint("m", i))
		time.Sleep(raftnode.MemberTTLDefault / time.Duration(count))
	}
}

// joinTogether starts members at the same moment, and does not wait for them.
func (f *fleet) joinTogether(count int) {
	for i := range count {
		f.joins.Go(func() { f.join(fmt.Sprint("new", i)) })
	}
}

func (f *fleet) joined() []*lookupclient.Member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members // its elements never change
}

// count returns how many members have a lease and a stream, and how many leases they have lost.
func count(members []*lookupclient.Member) (ready, lost int) {
	for _, m := range members {
		s := m.State()
		lost += s.Lost
		if s.LeaseLeft > 0 && s.Server != "" {
			ready++
		}
	}
	return ready, lost
}

// awaitRecovery returns the time after which want members have kept their leases. It fails the test if
// that exceeds limit.
func (f *fleet) awaitRecovery(want int, limit time.Duration) time.Duration {
	f.t.Helper()
	begin := time.Now()
	calmSince := begin
	_, lostBefore := count(f.joined())
	for time.Since(calmSince) < calm {
		time.Sleep(pollInterval)
		ready, lost := count(f.joined())
		if ready < want || lost > lostBefore {
			calmSince, lostBefore = time.Now(), lost
		}
		if calmSince.Sub(begin) > limit {
			f.t.Fatalf("after %v, %d of %d members have a lease, and %d leases were lost; want a recovery within %v",
				time.Since(begin), ready, want, lost, limit)
		}
	}
	if f.costs.signatures.Load() == 0 {
		f.t.Fatal("the model has charged for no signature")
	}
	return calmSince.Sub(begin)
}

// isReady requests /readyz on a new connection, with the default timeout of a probe in Kubernetes.
func (f *fleet) isReady(s *raftnodetest.Server) bool {
	keys := must.Value(mtls.Open(f.files))
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		c, err := f.cluster.Network.Host("prober").Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return keys.Client(ctx, c, address)
	}
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DialTLSContext: dial, DisableKeepAlives: true}}
	resp, err := client.Get("https://" + s.Host + httpPort + "/readyz")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
