//go:build linux

package protoactor_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/underrace"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/protoactor"
)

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
	proctest.Await(t, "the cache is in use", func() bool { return count(1) == 0 })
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
		proctest.Await(t, "the topology has two members", func() bool { return len(membersOf(c)) == 2 })
		for _, other := range s.members {
			m := memberAt(c, other.ActorSystem.Address())
			if m.GetId() != other.ActorSystem.ID || !m.HasKind(scripted) || !m.HasKind(cluster.TopicActorKind) {
				t.Errorf("the member at %s is listed as %v", other.ActorSystem.Address(), m)
			}
		}
	}
}

// testGossip checks that a new process gets the state of the current members, and nothing of earlier ones.
func (s *scripts) testGossip(t *testing.T) {
	const key = "version"
	has := func(c, of *cluster.Cluster) bool {
		state, err := c.Gossip.GetState(key)
		return err == nil && state[of.ActorSystem.ID] != nil
	}
	members := startMembers(t, 2, "gossip", s.servers.config())
	departed, current := members[0], members[1]
	for _, c := range members {
		c.Gossip.SetState(key, wrapperspb.String("1"))
	}
	proctest.Await(t, "the state has spread", func() bool { return has(current, departed) })
	departed.Shutdown(false)
	proctest.Await(t, "the member has left the topology", func() bool { return len(membersOf(current)) == 1 })

	// One message has all the state that the sender passes on.
	newest := startMembers(t, 1, "gossip", s.servers.config())[0]
	proctest.Await(t, "the new member has the current one's state", func() bool { return has(newest, current) })
	if has(newest, departed) {
		t.Error("the new member has the state of one that left before it started")
	}
	if newest.Remote.BlockList().IsBlocked(departed.ActorSystem.ID) {
		t.Error("the new member's block list has one that left before it started")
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
	proctest.Await(t, "the grain has moved", func() bool {
		return members[1].Get("abrupt", scripted).GetAddress() == members[1].ActorSystem.Address()
	})
	if epoch := call(t, members[1], "abrupt", "hello"); epoch <= first || kind.Count() != 0 {
		t.Errorf("epoch %d follows %d, and the kind counts %d grains", epoch, first, kind.Count())
	}
}

// testBlock checks that a member returns to the topology under its ID when berth's block ends.
func (s *scripts) testBlock(t *testing.T) {
	config := s.servers.config()
	config.Member.Name = "suspect"
	system := startMembers(t, 1, "block", config, s.kind())[0].ActorSystem
	client := startClient(t, "block", config)
	first := call(t, client, "block", "hello")
	s.servers.Run("member", "block", "suspect")
	proctest.Await(t, "the member has left the topology", func() bool { return memberAt(client, system.Address()).GetId() == "" })
	s.servers.Run("member", "unblock", "suspect")
	proctest.Await(t, "the member is back", func() bool { return memberAt(client, system.Address()).GetId() == system.ID })
	if epoch := call(t, client, "block", "hello"); epoch <= first {
		t.Errorf("epoch %d follows %d", epoch, first)
	}
}

func (s *scripts) testStartErrors(t *testing.T) {
	absent := freeport.Address(t)
	for want, change := range map[string]func(*protoactor.Config){
		"at least 1ms":              func(c *protoactor.Config) { c.StopTimeout = 10 },
		"cannot be handed over":     func(c *protoactor.Config) { c.Member.HandOver = time.Second },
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
	cmd := exec.Command("go", "run", fmt.Sprint("-race=", underrace.On), "./example", "-servers", strings.Join(s.servers.Servers, ","))
	out, err := cmd.CombinedOutput()
	m := regexp.MustCompile(`(?s)visits = 1 on (\S+) .*visits = 2 on (\S+) `).FindStringSubmatch(string(out))
	// Gossip may dial a member in the instant between the end of its connection and its removal. protoactor-go
	// logs each attempt, and finally that the adapter has already closed the abandoned connection.
	failedDial := regexp.MustCompile(`(?m)^.*EndpointWriter (failed to (connect|create|send connect|receive)|error when closing the client conn).*$`)
	logged := failedDial.ReplaceAllString(string(out), "")
	if err != nil || m == nil || m[1] == m[2] || strings.Contains(logged, "ERROR") {
		t.Errorf("%v:\n%s", err, out)
	}
}
