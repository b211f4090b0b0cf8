package protoactor

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Config configures [WithBerth]. The zero value of each field selects its default.
type Config struct {
	// Client configures the connection to berth. Cache defaults to a million placements, and cannot
	// be turned off. Logger defaults to the actor system's.
	Client lookupclient.Config
	// Member configures the process as a member of berth. Name defaults to the actor system's
	// address, as in 10.0.0.5-8090. Address, Kinds and NoRejoin are ignored. HandOver must be zero.
	Member lookupclient.MemberConfig
	// StartTimeout is how long StartMember and StartClient wait for berth. Default: 30s.
	StartTimeout time.Duration
	// StopTimeout is how long a grain may take to stop. It handles the messages in its mailbox for
	// up to half of that time, and the rest become dead letters. Default: 10s.
	StopTimeout time.Duration
	// LeaveTimeout is how long a shutdown waits for all grains to be released, and then for its pub-sub
	// deliveries. The identities that remain become free when the lease expires. Default: 30s.
	LeaveTimeout time.Duration
	// OnFailure, if not nil, is called once, on its own goroutine, if the process can no longer take
	// part in the cluster, as after berth was restored from a backup. The process should then exit.
	OnFailure func(error)
}

func (c Config) withDefaults() Config {
	c.Client.Cache = cmp.Or(c.Client.Cache, 1_000_000)
	c.StartTimeout = cmp.Or(c.StartTimeout, 30*time.Second)
	c.StopTimeout = cmp.Or(c.StopTimeout, 10*time.Second)
	c.LeaveTimeout = cmp.Or(c.LeaveTimeout, 30*time.Second)
	return c
}

// validate checks the fields that package lookupclient does not.
func (c Config) validate() error {
	if shortest := min(c.StartTimeout, c.StopTimeout, c.LeaveTimeout); shortest < time.Millisecond {
		return fmt.Errorf("invalid timeout %v: StartTimeout, StopTimeout and LeaveTimeout must be zero, or at least 1ms", shortest)
	}
	if c.Member.HandOver > 0 { // messages bypass Member.Do, so no grain would count as busy
		return fmt.Errorf("invalid Member.HandOver %v: grains cannot be handed over, so it must be zero", c.Member.HandOver)
	}
	return nil
}

// never is the expiry of gossip heartbeats.
const never = time.Duration(math.MaxInt64)

// WithBerth returns the option that makes a cluster run on berth. It replaces the provider and the
// identity lookup that were passed to [cluster.Configure], which may be nil, and the default cluster
// context. It also turns off the expiry of gossip heartbeats, because berth detects failures. Its
// position among the other options does not matter.
//
// As with any provider, Cluster.StartMember and Cluster.StartClient panic with an error if config is
// invalid or the servers do not respond in time.
func WithBerth(config Config) cluster.ConfigOption {
	return func(c *cluster.Config) {
		p := newProvider(config.withDefaults())
		c.ClusterProvider, c.IdentityLookup = p, p.lookup
		if isReplaceable(c.ClusterContextProducer) {
			c.ClusterContextProducer = p.lookup.newContext
		}
		c.HeartbeatExpiration = never
		addCleanClose(c.RemoteConfig)
	}
}

// isReplaceable reports whether a producer is protoactor-go's default, or that of an earlier WithBerth.
func isReplaceable(producer cluster.ContextProducer) bool {
	is := func(other cluster.ContextProducer) bool {
		return reflect.ValueOf(producer).Pointer() == reflect.ValueOf(other).Pointer()
	}
	return producer == nil || is(cluster.Configure("", nil, nil, nil).ClusterContextProducer) || is(new(lookup).newContext)
}

// NewContext returns the cluster context that [WithBerth] installs. An application's own
// [cluster.ContextProducer] should wrap it instead of protoactor-go's default, which repeats requests
// after a timeout and does not wait for a grain's next activation. NewContext panics if the cluster
// does not run on berth.
func NewContext(c *cluster.Cluster) cluster.Context {
	p, ok := c.Config.ClusterProvider.(*provider)
	if !ok {
		panic(fmt.Errorf("protoactor.NewContext: the provider of cluster %q is %T, and not that of WithBerth",
			c.Config.Name, c.Config.ClusterProvider))
	}
	return p.lookup.newContext(c)
}

// Shutdown shuts down a started member or client gracefully. For a member it is the same as
// c.Shutdown(true), which panics for a client. Call it once.
func Shutdown(c *cluster.Cluster) {
	if p, ok := c.Config.ClusterProvider.(*provider); !ok || p.isMember {
		c.Shutdown(true)
		return
	}
	c.ActorSystem.Shutdown()
	_ = c.Config.ClusterProvider.Shutdown(true) // a client has nothing to release, so it cannot fail
	c.Remote.Shutdown(true)
}

// ActorContext is the part of an [actor.Context] or a [cluster.GrainContext] that identifies a grain.
type ActorContext interface {
	Self() *actor.PID
	Parent() *actor.PID
	ActorSystem() *actor.ActorSystem
}

// Epoch returns the fencing token of a grain, or zero if ctx does not belong to a running grain.
// Each activation of an identity has a larger epoch than the previous one. Claim the grain's state
// with it in Init, and send it with each write: see package lookupclient/fence.
func Epoch(ctx ActorContext) placement.Epoch {
	if g := grainOf(ctx); g != nil {
		return g.activation.Epoch
	}
	return 0
}

// LeaseLeft returns how long a grain is certain to remain the only activation of its identity. It
// is zero if ctx does not belong to a running grain. A grain also gets Stopping and Stopped
// (Terminate) after its lease was lost, and must not save its state then.
func LeaseLeft(ctx ActorContext) time.Duration {
	if g := grainOf(ctx); g != nil {
		return g.activation.LeaseLeft()
	}
	return 0
}
