//go:build linux

package protoactor_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/underrace"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/protoactor"
)

// testPubSub publishes to an actor, a grain, and a grain that stops after every message.
func (s *scripts) testPubSub(t *testing.T) {
	var mu sync.Mutex
	received := map[string][]string{}
	receive := func(name string) func(actor.Context) {
		return func(ctx actor.Context) {
			if text(ctx) == "" {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			received[name] = append(received[name], text(ctx))
			if name == "restless" {
				ctx.Poison(ctx.Self())
			}
		}
	}
	if _, err := s.members[0].SubscribeWithReceive("news", receive("actor"), longTimeout); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"steady", "restless"} {
		s.on(name, receive(name))
		if _, err := s.client.SubscribeByClusterIdentity("news", cluster.NewClusterIdentity(name, scripted), longTimeout); err != nil {
			t.Fatal(err)
		}
	}
	var want []string
	for i := range 10 {
		want = append(want, fmt.Sprint(i))
		if _, err := s.client.Publisher().Publish(t.Context(), "news", wrapperspb.String(want[i]), longTimeout); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"actor", "steady", "restless"} {
		await(t, name+" has every message once and in order", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return slices.Equal(received[name], want)
		})
	}
}

// testCache checks that requests to running grains make no call to a server.
func (s *scripts) testCache(t *testing.T) {
	var calls atomic.Int32
	config := s.servers.config()
	config.Client.Hooks.Call = func(lookupclient.Call) { calls.Add(1) }
	client := startClient(t, "scripts", config)
	count := func(requests int) int32 {
		calls.Store(0)
		for range requests {
			call(t, client, "cached", "hello")
		}
		return calls.Load()
	}
	await(t, "the cache is in use", func() bool { return count(1) == 0 })
	if n := count(100); n != 0 {
		t.Errorf("100 requests made %d calls", n)
	}
	client.IdentityLookup.RemovePid(cluster.NewClusterIdentity("cached", scripted), client.Get("cached", scripted))
	if n := count(1); n != 1 {
		t.Errorf("the request after RemovePid made %d calls", n)
	}
}

// testTopology checks the member lists, while other clusters use the same servers.
func (s *scripts) testTopology(t *testing.T) {
	for _, c := range s.members {
		await(t, "the topology has two members", func() bool { return len(membersOf(c)) == 2 })
		for _, other := range s.members {
			m := memberAt(c, other.ActorSystem.Address())
			if m.GetId() != other.ActorSystem.ID || !m.HasKind(scripted) || !m.HasKind(cluster.TopicActorKind) {
				t.Errorf("the member at %s is listed as %v", other.ActorSystem.Address(), m)
			}
		}
	}
}

// testAbruptShutdown checks that Shutdown(false) frees the grains although the process lives on.
func (s *scripts) testAbruptShutdown(t *testing.T) {
	members := startMembers(t, 2, "abrupt", s.servers.config(), s.kind())
	first := call(t, members[0], "abrupt", "hello")
	if members[0].Get("abrupt", scripted).GetAddress() != members[0].ActorSystem.Address() {
		slices.Reverse(members)
	}
	kind := members[0].GetClusterKind(scripted)
	if kind.Count() != 1 {
		t.Errorf("the kind counts %d grains, want 1", kind.Count())
	}
	members[0].Shutdown(false)
	await(t, "the grain has moved", func() bool {
		return members[1].Get("abrupt", scripted).GetAddress() == members[1].ActorSystem.Address()
	})
	if epoch := call(t, members[1], "abrupt", "hello"); epoch <= first || kind.Count() != 0 {
		t.Errorf("epoch %d follows %d, and the kind counts %d grains", epoch, first, kind.Count())
	}
}

// testBlock checks that a member returns to the topology when berth's block ends.
func (s *scripts) testBlock(t *testing.T) {
	config := s.servers.config()
	config.Member.Name = "suspect"
	system := startMembers(t, 1, "block", config, s.kind())[0].ActorSystem
	client := startClient(t, "block", config)
	first := call(t, client, "block", "hello")
	s.servers.run("member", "block", "suspect")
	await(t, "the member has left the topology", func() bool { return memberAt(client, system.Address()).GetId() == "" })
	s.servers.run("member", "unblock", "suspect")
	await(t, "the member is back", func() bool { return memberAt(client, system.Address()).GetId() == system.ID+"-2" })
	if epoch := call(t, client, "block", "hello"); epoch <= first {
		t.Errorf("epoch %d follows %d", epoch, first)
	}
}

// testLeaseCheck ends the lease while a grain has a message in its mailbox. It sets the member's
// clock back, because a renewal could follow a jump forward before the grain has noticed it.
func (s *scripts) testLeaseCheck(t *testing.T) {
	var offset atomic.Int64
	offset.Store(int64(time.Hour))
	config := s.servers.config()
	config.Member.Now = func() time.Duration { return lookupclient.BootClock() + time.Duration(offset.Load()) }
	c := startMembers(t, 1, "lease", config, s.kind())[0]
	queued := make(chan struct{})
	s.on("lease", func(ctx actor.Context) {
		if text(ctx) == "pause" {
			<-queued
			offset.Store(0)
		}
	})
	first, second := send(t, c, "lease", "pause"), send(t, c, "lease", "queued")
	close(queued)
	if a, b := epochFrom(t, first), epochFrom(t, second); b <= a {
		t.Errorf("the queued message was handled under epoch %d, whose lease had expired; the first had %d", b, a)
	}
}

func (s *scripts) testStartErrors(t *testing.T) {
	absent := freeport.Address(t)
	for want, change := range map[string]func(*protoactor.Config){
		"at least 1ms":              func(c *protoactor.Config) { c.StopTimeout = 10 },
		"a name is an ASCII":        func(c *protoactor.Config) { c.Member.Name = "a b" },
		"remote.WithAdvertisedHost": func(*protoactor.Config) {},
		absent:                      func(c *protoactor.Config) { c.Client.Servers, c.StartTimeout = []string{absent}, time.Second },
	} {
		config := s.servers.config()
		change(&config)
		c := newCluster("errors", config)
		if want == "remote.WithAdvertisedHost" {
			c.Config.RemoteConfig.AdvertisedHost = "0.0.0.0:8090" // the address of a wildcard listener
		}
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("StartMember panicked with %q, want %q in it", got, want)
				}
			}()
			c.StartMember()
		}()
		c.Shutdown(false)
	}
}

// testExample runs the example, which has generated grains.
func (s *scripts) testExample(t *testing.T) {
	cmd := exec.Command("go", "run", fmt.Sprint("-race=", underrace.On), "./example", "-servers", strings.Join(s.servers.addresses, ","))
	out, err := cmd.CombinedOutput()
	m := regexp.MustCompile(`(?s)visits = 1 on (\S+) .*visits = 2 on (\S+) `).FindStringSubmatch(string(out))
	if err != nil || m == nil || m[1] == m[2] {
		t.Errorf("%v:\n%s", err, out)
	}
}
