package protoactor

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// newBareFanout returns the fanout of a member whose topology, at log index 9, has no other member.
func newBareFanout(subscriberTimeout time.Duration) (*fanout, *actor.ActorSystem) {
	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }))
	c := &cluster.Cluster{ActorSystem: system, Config: &cluster.Config{PubSubConfig: &cluster.PubSubConfig{SubscriberTimeout: subscriberTimeout}}}
	l := &lookup{cluster: c}
	l.peers.start(system)
	topology := newTopology(c, l, time.Minute)
	topology.index = 9
	return newFanout(l, topology, &workCounter{}), system
}

// A topic does not wait for a member that left while the topic was quiet.
func TestFlush_DepartedMember(t *testing.T) {
	f, system := newBareFanout(time.Second)
	asked := make(chan string, 2)
	system.ProcessRegistry.RegisterAddressResolver(func(pid *actor.PID) (actor.Process, bool) {
		asked <- pid.Address
		return system.DeadLetter, true
	})
	f.flush(map[string]uint64{"departed": 5, "newcomer": 10})
	if n := len(asked); n != 1 || <-asked != "newcomer" {
		t.Errorf("asked %d members, want only the one that is newer than the topology", n)
	}
}

// A backlog may take much longer than one delivery.
func TestFlush_WaitsForBacklog(t *testing.T) {
	f, system := newBareFanout(time.Millisecond)
	var delivered atomic.Bool
	pid, err := system.Root.SpawnNamed(actor.PropsFromFunc(func(ctx actor.Context) {
		if ctx.Message() == "backlog" {
			time.Sleep(200 * time.Millisecond)
			delivered.Store(true)
		}
	}), cluster.PubSubDeliveryName)
	if err != nil {
		t.Fatal(err)
	}
	system.Root.Send(pid, "backlog")
	f.flush(map[string]uint64{system.Address(): 5})
	if !delivered.Load() {
		t.Error("flush returned before the backlog was delivered")
	}
}
