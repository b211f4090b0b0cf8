//go:build linux

package protoactor_test

import (
	"cmp"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"github.com/asynkron/protoactor-go/cluster/identitylookup/disthash"
	"github.com/asynkron/protoactor-go/remote"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/protoactor"
)

// These tests run protoactor-go on berth processes. `make test-protoactor` runs them.

// memberVariable makes the test binary run as a member. Its value is the lookup and the servers.
const memberVariable = "PROTOACTOR_TEST_MEMBER"

func TestMain(m *testing.M) {
	if lookup, servers, ok := strings.Cut(os.Getenv(memberVariable), " "); ok {
		runMember(lookup, strings.Split(servers, ","))
		return
	}
	os.Exit(m.Run())
}

const (
	// onBerth and onStock name the two lookups, and the clusters that use them.
	onBerth = "berth"
	onStock = "stock"

	memberTTL = 5 * time.Second // berth's default
)

// servers is a berth cluster of three processes.
type servers struct {
	*proctest.Lab
	processes []*proctest.Server
}

func startServers(t testing.TB, flags ...string) *servers {
	t.Helper()
	l := proctest.New(t)
	l.Binary = cmp.Or(os.Getenv("TEST_BERTH"), proctest.PlainBinary(t))
	s := &servers{l, l.StartServers(3, append([]string{"--log-level=warn"}, flags...)...)}
	s.Run("status", "--wait", proctest.Timeout.String())
	return s
}

func (s *servers) config() protoactor.Config {
	return protoactor.Config{Client: lookupclient.Config{Servers: s.Servers}}
}

// newCluster returns a cluster that has not been started. If its name is onStock, it uses
// protoactor-go's own lookup and context. It still has berth as its provider, so that both lookups
// have the same failure detector.
func newCluster(name string, config protoactor.Config, kinds ...*cluster.Kind) *cluster.Cluster {
	c := cluster.Configure(name, nil, nil, newNetwork(), cluster.WithKinds(kinds...), protoactor.WithBerth(config))
	if name == onStock {
		c.IdentityLookup, c.ClusterContextProducer = disthash.New(), cluster.Configure(name, nil, nil, nil).ClusterContextProducer
	}
	system := newSystem()
	system.EventStream.Subscribe(func(event any) {
		if topology, ok := event.(*cluster.ClusterTopology); ok {
			topologies.Store(system, topology)
		}
	})
	return cluster.New(system, c)
}

func newNetwork() *remote.Config {
	network := remote.Configure("127.0.0.1", 0)
	network.EndpointWriterQueueSize = 1024 // the initial size; the default takes 16 MB for each peer
	return network
}

// topologies has the last topology event of each actor system. Reading a MemberList is a data race.
var topologies sync.Map

func membersOf(c *cluster.Cluster) []*cluster.Member {
	value, _ := topologies.Load(c.ActorSystem)
	topology, _ := value.(*cluster.ClusterTopology)
	return topology.GetMembers()
}

// memberAt returns the member at an address in the topology of c, or nil.
func memberAt(c *cluster.Cluster, address string) *cluster.Member {
	for _, m := range membersOf(c) {
		if m.Address() == address {
			return m
		}
	}
	return nil
}

func newSystem() *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
}

func startClient(t testing.TB, name string, config protoactor.Config) *cluster.Cluster {
	c := newCluster(name, config)
	c.StartClient()
	t.Cleanup(func() { protoactor.Shutdown(c) })
	return c
}

// startMembers starts members in this process. They leave before the servers stop.
func startMembers(t testing.TB, count int, name string, config protoactor.Config, kinds ...*cluster.Kind) []*cluster.Cluster {
	var members []*cluster.Cluster
	var starts sync.WaitGroup
	for range count {
		c := newCluster(name, config, kinds...)
		members = append(members, c)
		starts.Go(func() { startMember(t, c) })
	}
	starts.Wait()
	return members
}

func startMember(t testing.TB, c *cluster.Cluster) {
	c.StartMember()
	t.Cleanup(func() {
		if !c.ActorSystem.IsStopped() {
			c.Shutdown(false) // saves the two seconds that a graceful shutdown sleeps
		}
		_ = c.Config.ClusterProvider.Shutdown(false)
	})
}
