package protoactor

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// lookup is the calling side, and a [cluster.IdentityLookup].
type lookup struct {
	cluster  *cluster.Cluster
	client   atomic.Pointer[lookupclient.Client] // nil until the provider has started
	peers    peers
	requests workCounter // the application's requests in flight

	isSetUp    bool        // the cluster uses this lookup
	hasContext atomic.Bool // the cluster's requests use it
	shutdowns  atomic.Int32
	onShutdown func() // closes the provider
}

var (
	errNotStarted = errors.New("the cluster has not been started, or the provider of WithBerth was replaced")
	errShutDown   = fmt.Errorf("the cluster has shut down: %w", lookupclient.ErrClosed)
)

// attach is called when the cluster is created or started, whichever involves the lookup first.
func (l *lookup) attach(c *cluster.Cluster) {
	if l.cluster != c {
		l.cluster = c
		l.peers.start(c.ActorSystem)
	}
}

// newContext is a [cluster.ContextProducer].
func (l *lookup) newContext(c *cluster.Cluster) cluster.Context {
	l.attach(c)
	l.hasContext.Store(true)
	return newClusterContext(l, actor.NewFuture)
}

// Setup runs after all options, and before gossip starts.
func (l *lookup) Setup(c *cluster.Cluster, _ []string, _ bool) {
	l.attach(c)
	l.isSetUp = true
	c.Config.HeartbeatExpiration = never
}

// Shutdown closes the provider at its second call. Cluster.Shutdown calls it before and after a
// sleep of two seconds, during which the application can still make requests.
func (l *lookup) Shutdown() {
	if l.shutdowns.Add(1) == 2 {
		l.onShutdown()
	}
}

// Get returns the PID of a grain that accepts messages, and places the grain if necessary. It
// returns nil if that fails, and does not wait for a kind to get a member.
func (l *lookup) Get(ci *cluster.ClusterIdentity) *actor.PID {
	deadline := time.Now().Add(l.cluster.Config.RequestTimeoutTime)
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	p, err := l.resolve(ctx, l.encode(ci.Identity, ci.Kind))
	for attempts := 1; err == nil && !l.isRunning(p, deadline); attempts++ {
		if attempts == attemptsMax {
			err = errors.New("the grain stops as soon as it has started")
			break
		}
		p, err = l.resolveSuccessor(ctx, p)
	}
	if err != nil {
		l.cluster.Logger().Warn("berth could not resolve a grain", "kind", ci.Kind, "identity", ci.Identity, "error", err)
		return nil
	}
	return l.pidOf(p, ci.Identity)
}

// RemovePid removes a PID from this process's cache. It does not stop the grain.
func (l *lookup) RemovePid(ci *cluster.ClusterIdentity, pid *actor.PID) {
	epoch, ok := epochOf(pid.GetId())
	if client := l.client.Load(); ok && client != nil {
		client.Forget(l.encode(ci.Identity, ci.Kind), epoch)
	}
}

func (l *lookup) encode(identity, kind string) placement.Identity {
	return placement.Identity{Kind: encodeKind(l.cluster.Config.Name, kind), Key: encodeKey(identity)}
}

func (l *lookup) resolve(ctx context.Context, id placement.Identity) (lookupclient.Placement, error) {
	client := l.client.Load()
	if client == nil {
		return lookupclient.Placement{}, errNotStarted
	}
	return client.Resolve(ctx, id)
}

// resolveSuccessor is like [lookupclient.Client.ResolveAfter], but returns ErrNoMember immediately.
func (l *lookup) resolveSuccessor(ctx context.Context, old lookupclient.Placement) (lookupclient.Placement, error) {
	client := l.client.Load()
	for backoff := 5 * time.Millisecond; ; backoff = min(2*backoff, 200*time.Millisecond) {
		client.Forget(old.Identity, old.Epoch)
		if p, err := client.Resolve(ctx, old.Identity); err != nil || p.Epoch > old.Epoch {
			return p, err
		}
		select {
		case <-time.After(backoff):
		case <-ctx.Done():
			return lookupclient.Placement{}, fmt.Errorf("%v is still placed on %s: %w", old.Identity, old.Member, ctx.Err())
		}
	}
}

// pidOf returns the PID of a placement. If the owner cannot derive the identity from the key, pidOf
// also sends the identity to it.
func (l *lookup) pidOf(p lookupclient.Placement, identity string) *actor.PID {
	pid := actor.NewPID(p.Address, processName(p.Identity, p.Epoch))
	if isHashed(p.Identity.Key) {
		l.cluster.ActorSystem.Root.Send(pid, &cluster.ActivationRequest{
			ClusterIdentity: &cluster.ClusterIdentity{Identity: escapeKey(identity)},
		})
	}
	return pid
}

// isRunning reports whether a grain accepts messages. It queries the owner's supervisor, which responds
// without waiting for the grain's mailbox.
func (l *lookup) isRunning(p lookupclient.Placement, deadline time.Time) bool {
	supervisor, grain := actor.NewPID(p.Address, supervisorName), actor.NewPID(p.Address, processName(p.Identity, p.Epoch))
	response, _ := l.peers.send(l.cluster.ActorSystem.Root, supervisor, p.Index, grain, deadline).result() // nil after an error
	running, _ := response.(*wrapperspb.BoolValue)
	return running.GetValue()
}
