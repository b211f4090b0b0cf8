//go:build linux

package protoactor_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/cluster"
	"github.com/asynkron/protoactor-go/cluster/identitylookup/disthash"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/protoactor"
)

// countingContext is an application's own cluster context.
type countingContext struct {
	cluster.Context
	requests *atomic.Int32
}

func (c countingContext) Request(identity, kind string, message any, options ...cluster.GrainCallOption) (any, error) {
	c.requests.Add(1)
	return c.Context.Request(identity, kind, message, options...)
}

// testOptions puts the options that WithBerth interacts with before and after it.
func (s *scripts) testOptions(t *testing.T) {
	standard := cluster.Configure("", nil, nil, nil).ClusterContextProducer
	for name, inner := range map[string]cluster.ContextProducer{"default context": standard, "NewContext": protoactor.NewContext} {
		for _, berthFirst := range []bool{true, false} {
			var requests atomic.Int32
			options := []cluster.ConfigOption{
				cluster.WithClusterContextProducer(func(c *cluster.Cluster) cluster.Context { return countingContext{inner(c), &requests} }),
				cluster.WithHeartbeatExpiration(time.Second), cluster.WithRequestTimeout(proctest.Timeout),
			}
			if berth := protoactor.WithBerth(s.servers.config()); berthFirst {
				options = append([]cluster.ConfigOption{berth}, options...)
			} else {
				options = append(options, berth)
			}
			c := cluster.New(newSystem(), cluster.Configure("scripts", nil, nil, newNetwork(), options...))
			c.StartClient()
			call(t, c, "options", "hello")
			if requests.Load() != 1 || c.Config.HeartbeatExpiration < 1000*time.Hour {
				t.Errorf("%s, WithBerth first = %t: the context saw %d requests, and heartbeats expire after %v; want 1 and never",
					name, berthFirst, requests.Load(), c.Config.HeartbeatExpiration)
			}
			protoactor.Shutdown(c)
		}
	}
}

// testLookupConflict replaces the lookup, so that Get and Request would use different activations.
func (s *scripts) testLookupConflict(t *testing.T) {
	c := newCluster("conflict", s.servers.config())
	c.Config.IdentityLookup = disthash.New()
	defer c.Shutdown(false)
	defer func() {
		if got, want := fmt.Sprint(recover()), "replaced by *disthash."; !strings.Contains(got, want) {
			t.Errorf("StartMember panicked with %q, want %q in it", got, want)
		}
	}()
	c.StartMember()
}

// testPreferLocal checks that a grain starts on the member that calls it, also after a stop.
func (s *scripts) testPreferLocal(t *testing.T) {
	s.servers.Run("kind", "set", "scripts."+nearby, "--strategy", "prefer-local")
	for i := range 8 {
		for _, c := range s.members {
			pid := c.Get(fmt.Sprint(i), nearby)
			if got, want := pid.GetAddress(), c.ActorSystem.Address(); got != want {
				t.Fatalf("grain %d started on %q, want %s", i, got, want)
			}
			if err := c.ActorSystem.Root.PoisonFuture(pid).Wait(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
