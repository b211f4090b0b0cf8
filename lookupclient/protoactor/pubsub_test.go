//go:build linux

package protoactor_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// journal records strings by the name of their receiver.
type journal struct {
	mu       sync.Mutex
	received map[string][]string
}

func (j *journal) add(name, entry string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.received == nil {
		j.received = map[string][]string{}
	}
	j.received[name] = append(j.received[name], entry)
}

func (j *journal) get(name string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.received[name])
}

// recorder returns a script that records the strings that an actor handles.
func (j *journal) recorder(name string) func(actor.Context) {
	return func(ctx actor.Context) {
		if text(ctx) != "" {
			j.add(name, text(ctx))
		}
	}
}

// expect waits for the last entry of want, and then compares all entries.
func (j *journal) expect(t *testing.T, name string, want ...string) {
	t.Helper()
	proctest.Await(t, name+" has "+want[len(want)-1], func() bool { return slices.Contains(j.get(name), want[len(want)-1]) })
	if got := j.get(name); !slices.Equal(got, want) {
		t.Errorf("%s got %q, want %q", name, got, want)
	}
}

func subscribe(t *testing.T, c *cluster.Cluster, topic, identity, kind string) {
	t.Helper()
	if _, err := c.SubscribeByClusterIdentity(topic, cluster.NewClusterIdentity(identity, kind), longTimeout); err != nil {
		t.Fatal(err)
	}
}

// publish publishes messages as one batch.
func publish(t *testing.T, c *cluster.Cluster, topic string, messages ...string) {
	t.Helper()
	batch := &cluster.PubSubBatch{}
	for _, m := range messages {
		batch.Envelopes = append(batch.Envelopes, wrapperspb.String(m))
	}
	if _, err := c.Publisher().PublishBatch(t.Context(), topic, batch, longTimeout); err != nil {
		t.Fatal(err)
	}
}

// testPubSub publishes to an actor, a grain, and a grain that stops after every message.
func (s *scripts) testPubSub(t *testing.T) {
	var j journal
	if _, err := s.members[0].SubscribeWithReceive("news", j.recorder("actor"), longTimeout); err != nil {
		t.Fatal(err)
	}
	s.on("steady", j.recorder("steady"))
	s.on("restless", func(ctx actor.Context) {
		j.recorder("restless")(ctx)
		if text(ctx) != "" {
			ctx.Poison(ctx.Self())
		}
	})
	subscribe(t, s.client, "news", "steady", scripted)
	subscribe(t, s.client, "news", "restless", scripted)
	want := strings.Split("0123456789", "")
	for _, m := range want {
		publish(t, s.client, "news", m)
	}
	for _, name := range []string{"actor", "steady", "restless"} {
		j.expect(t, name, want...)
	}
}

// testStopInBatch stops a subscriber in the middle of a batch, and at the end of one.
func (s *scripts) testStopInBatch(t *testing.T) {
	var j journal
	s.on("quitter", func(ctx actor.Context) {
		j.recorder("quitter")(ctx)
		if strings.HasPrefix(text(ctx), "stop") {
			ctx.Stop(ctx.Self())
		}
	})
	subscribe(t, s.client, "auction", "quitter", scripted)
	publish(t, s.client, "auction", "a", "stop 1", "b", "stop 2")
	publish(t, s.client, "auction", "c")
	j.expect(t, "quitter", "a", "stop 1", "b", "stop 2", "c")
}

// testAbsentKind checks that nothing waits for a kind without members. All timeouts are longer than
// the test waits.
func (s *scripts) testAbsentKind(t *testing.T) {
	var retries atomic.Int32
	config := s.servers.config()
	config.Client.Hooks.Retry = func(reason apiv1.Reason) {
		if reason == apiv1.ReasonNoEligibleMember {
			retries.Add(1)
		}
	}
	c := newCluster("absent", config, s.kind())
	c.Config.RequestTimeoutTime, c.Config.PubSubConfig.SubscriberTimeout = 2*proctest.Timeout, 2*proctest.Timeout
	startMember(t, c)
	var j journal
	s.on("present", j.recorder("present"))
	subscribe(t, c, "orders", "present", scripted)
	for i := range 3 {
		subscribe(t, c, "orders", fmt.Sprint(i), "mailer")
	}
	publish(t, c, "orders", "a")
	publish(t, c, "orders", "b")
	j.expect(t, "present", "a", "b")
	if pid := c.Get("0", "mailer"); pid != nil || retries.Load() > 0 {
		t.Errorf("Get returned %v, and the member waited %d times for the kind; want nil and 0", pid, retries.Load())
	}
}

// testConcurrentWake holds each placement of a subscriber until all have been placed. It lets the first
// one go, which is made alone if the topology does not show the kind yet.
func (s *scripts) testConcurrentWake(t *testing.T) {
	const subscribers = 20
	var placed atomic.Int32
	all := make(chan struct{})
	config := s.servers.config()
	config.Client.HedgeAfter = -1 // a hedge that wins counts as a lookup, and skips the hook
	config.Client.Hooks.Place = func(p lookupclient.Placement, _ bool, _ error, _ time.Duration) {
		if !strings.HasPrefix(p.Identity.Key, "sleeper-") {
			return
		}
		switch placed.Add(1) {
		case 1:
			return
		case subscribers:
			close(all)
		}
		select {
		case <-all:
		case <-t.Context().Done():
		}
	}
	c := newCluster("wake", config, s.kind())
	c.Config.PubSubConfig.SubscriberTimeout = proctest.Timeout
	startMember(t, c)
	var j journal
	for i := range subscribers {
		identity := fmt.Sprint("sleeper-", i)
		s.on(identity, j.recorder(identity))
		subscribe(t, c, "alarm", identity, scripted)
	}
	publish(t, c, "alarm", "ring")
	for i := range subscribers {
		j.expect(t, fmt.Sprint("sleeper-", i), "ring")
	}
}

// testGracefulShutdown publishes to grains, and calls them from their own member, while it leaves.
func (s *scripts) testGracefulShutdown(t *testing.T) {
	const grains = 6
	members := s.startPatientMembers(t, 2, "graceful")
	staying, leaving := members[0], members[1]
	if staying.Get("feed", cluster.TopicActorKind).GetAddress() != staying.ActorSystem.Address() {
		staying, leaving = leaving, staying
	}
	var j journal
	var stopping atomic.Int32
	resume := make(chan struct{})
	var identities []string
	for i := 0; len(identities) < grains; i++ {
		identity := fmt.Sprint("reader-", i)
		s.on(identity, func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Stopped); ok {
				stopping.Add(1)
				<-resume
			} else if text(ctx) != "call" {
				j.recorder(identity)(ctx)
			}
		})
		if leaving.Get(identity, scripted).GetAddress() == leaving.ActorSystem.Address() {
			identities = append(identities, identity)
			subscribe(t, staying, "feed", identity, scripted)
		}
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	release := sync.OnceFunc(func() { close(resume) })
	defer release()
	tasks.Go(func() { leaving.Shutdown(true) })
	proctest.Await(t, "the grains are stopping", func() bool { return stopping.Load() == grains })
	for _, identity := range identities {
		tasks.Go(func() { call(t, leaving, identity, "call") })
	}
	var want []string
	for i := range 60 {
		if i == 30 {
			release()
		}
		want = append(want, fmt.Sprint(i))
		publish(t, staying, "feed", want[i])
		time.Sleep(2 * time.Millisecond)
	}
	for _, identity := range identities {
		j.expect(t, identity, want...)
	}
}

// startPatientMembers starts members whose requests and deliveries do not time out on a slow machine.
func (s *scripts) startPatientMembers(t *testing.T, count int, name string) (members []*cluster.Cluster) {
	var starts sync.WaitGroup
	for range count {
		c := newCluster(name, s.servers.config(), s.kind())
		c.Config.RequestTimeoutTime, c.Config.PubSubConfig.SubscriberTimeout = proctest.Timeout, proctest.Timeout
		members = append(members, c)
		starts.Go(func() { startMember(t, c) })
	}
	starts.Wait()
	return members
}
