package churn

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// cacheSize is small, so that the first history fills the clients' caches.
const cacheSize = 8

// now is the clients' lease clock.
func now() time.Duration { return time.Duration(raftnodetest.Now()) }

// world is a cluster of three servers and three pods. Two servers and one pod are never replaced.
type world struct {
	t       *testing.T
	ctx     context.Context
	cluster *raftnodetest.Cluster
	random  *rand.Rand // only for the test's own goroutine

	survivor *pod
	session  *lookupclient.Session // the survivor's
	pods     []*pod                // the others, oldest first
	third    *raftnodetest.Server  // the server that is replaced next

	rounds      int
	tasks       sync.WaitGroup
	names       atomic.Uint64
	connections atomic.Int64 // open on the hosts that survive

	mu       sync.Mutex
	outcomes map[string]error // by action: nil once it has succeeded, or else its latest error
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, ctx: t.Context(), random: rand.New(rand.NewPCG(testseed.Get(t), 0)), outcomes: map[string]error{}}
	w.cluster = raftnodetest.NewCluster(t, 3, func(c *raftnode.Config) {
		c.Timing = "wan" // its heartbeats are rare, so idle time costs little
		if c.Name == "s1" || c.Name == "s2" {
			c.Seams.Network = countingHost{c.Seams.Network.(*raftnodetest.Host), &w.connections}
		} else if c.Name != "s3" {
			c.Expect, c.Join = 0, c.Join[:2]
		}
	})
	t.Cleanup(w.close)
	w.third = w.cluster.Servers[2]
	w.cluster.Leader(nil)
	time.Sleep(3 * time.Second) // until the cluster has its feature level

	w.survivor = w.startPod("survivor")
	w.pods = []*pod{w.startPod(w.newName("pod")), w.startPod(w.newName("pod"))}
	client := w.survivor.client
	for kind, settings := range map[string]lookupclient.KindUpdate{
		routed: {Strategy: "balanced", Rebalance: new(true), RebalanceBy: "requests"},
		plain:  {Rebalance: new(true)},
		lazy:   {Settle: placement.SettleOnPlace},
	} {
		_, err := client.SetKind(w.ctx, kind, settings)
		w.must(err)
	}
	var err error
	w.session, err = client.OpenSession(w.ctx, lookupclient.SessionConfig{Holder: "survivor", Now: now, TTL: time.Minute})
	w.must(err)
	go func() {
		for range client.WatchMembers(w.ctx, lookupclient.MemberFilter{}) {
		}
	}()
	return w
}

func (w *world) close() {
	w.tasks.Wait()
	for _, p := range append(w.pods, w.survivor) {
		if p != nil {
			p.close()
		}
	}
	w.cluster.Close()
	time.Sleep(time.Minute) // for stuck handlers, and connections that linger
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// did records the outcome of an action, and reports whether it succeeded. Any single one may fail,
// because members and servers end in the meantime.
func (w *world) did(action string, err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if previous, tried := w.outcomes[action]; !tried || previous != nil {
		w.outcomes[action] = err
	}
	return err == nil
}

// newName returns a name that was never used. All have the same length, so buffers do not grow.
func (w *world) newName(prefix string) string { return fmt.Sprintf("%s-%08d", prefix, w.names.Add(1)) }

// host returns a host of the network. Only the survivor's connections count.
func (w *world) host(name string) raftnode.Network {
	if name == "survivor" {
		return countingHost{w.cluster.Network.Host(name), &w.connections}
	}
	return w.cluster.Network.Host(name)
}

// soon runs f concurrently, within the next second, and cancels it after timeout.
func (w *world) soon(timeout time.Duration, f func(context.Context)) {
	delay := time.Duration(w.random.IntN(3)) * 300 * time.Millisecond
	w.tasks.Go(func() {
		time.Sleep(delay)
		ctx, cancel := context.WithTimeout(w.ctx, timeout)
		defer cancel()
		f(ctx)
	})
}
