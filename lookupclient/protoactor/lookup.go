package protoactor

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// lookup is the calling side: a [cluster.IdentityLookup] and a [cluster.Context]. It uses berth's
// cache, which the servers invalidate, instead of the cluster's PidCache.
type lookup struct {
	cluster *cluster.Cluster
	client  *atomic.Pointer[lookupclient.Client] // holds nil until the provider has started
}

var errNotStarted = errors.New("the cluster has not been started")

// Setup and Shutdown do nothing, because the provider owns the connection.
func (l *lookup) Setup(*cluster.Cluster, []string, bool) {}
func (l *lookup) Shutdown()                              {}

// Get returns the PID of a grain, and places it if necessary. It returns nil if that fails.
func (l *lookup) Get(ci *cluster.ClusterIdentity) *actor.PID {
	ctx, cancel := context.WithTimeout(context.Background(), l.cluster.Config.RequestTimeoutTime)
	defer cancel()
	p, err := l.resolve(ctx, ci.Identity, ci.Kind)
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

func (l *lookup) resolve(ctx context.Context, identity, kind string) (lookupclient.Placement, error) {
	client, id := l.client.Load(), l.encode(identity, kind)
	if client == nil {
		return lookupclient.Placement{}, errNotStarted
	}
	p, err := client.Resolve(ctx, id)
	if errors.Is(err, lookupclient.ErrNoMember) {
		return client.ResolveAfter(ctx, id, 0) // waits out a restart of the kind's last member
	}
	return p, err
}

// pidOf returns the PID of a placement. If the owner cannot derive the identity from the key, pidOf
// also sends the identity to it.
func (l *lookup) pidOf(p lookupclient.Placement, identity string) *actor.PID {
	pid := actor.NewPID(p.Address, processName(p.Identity, p.Epoch))
	if isHashed(p.Identity.Key) {
		l.cluster.ActorSystem.Root.Send(pid, &cluster.ActivationRequest{ClusterIdentity: &cluster.ClusterIdentity{Identity: escapeKey(identity)}})
	}
	return pid
}

// Request sends a message to a grain, and waits for the response.
func (l *lookup) Request(identity, kind string, message any, options ...cluster.GrainCallOption) (any, error) {
	r, err := l.begin(identity, kind, message, options)
	if err != nil {
		return nil, err
	}
	return r.await()
}

// RequestFuture resolves a grain and sends a message to it. It repeats the message like Request.
func (l *lookup) RequestFuture(identity, kind string, message any, options ...cluster.GrainCallOption) (*actor.Future, error) {
	r, err := l.begin(identity, kind, message, options)
	if err != nil {
		return nil, err
	}
	system := l.cluster.ActorSystem
	if _, ok := r.sender.(*actor.RootContext); !ok {
		r.sender = system.Root // only an actor's own goroutine may use its context
	}
	future := actor.NewFuture(system, r.timeLeft())
	go func() {
		response, err := r.await()
		if errors.Is(err, actor.ErrTimeout) {
			return // the future times out by itself
		}
		if err != nil {
			response = &actor.DeadLetterResponse{}
		}
		system.Root.Send(future.PID(), response)
	}()
	return future, nil
}

// attemptsMax is how many activations one request tries. It keeps a grain that stops as soon as it
// has started from flooding the servers with placements.
const attemptsMax = 10

// request is a call to a grain that is in flight.
type request struct {
	lookup   *lookup
	identity string
	message  any
	sender   actor.SenderContext
	deadline time.Time

	owner    lookupclient.Placement // of the current attempt
	response *actor.Future
}

// begin makes the first attempt.
func (l *lookup) begin(identity, kind string, message any, options []cluster.GrainCallOption) (*request, error) {
	call := cluster.NewGrainCallOptions(l.cluster)
	for _, option := range options {
		option(call)
	}
	r := &request{lookup: l, identity: identity, message: message, sender: call.Context, deadline: time.Now().Add(call.Timeout)}
	ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
	defer cancel()
	p, err := l.resolve(ctx, identity, kind)
	if err != nil {
		return nil, fmt.Errorf("resolve grain %.80q of kind %q: %w", identity, kind, err)
	}
	r.send(p)
	return r, nil
}

func (r *request) send(p lookupclient.Placement) {
	r.owner, r.response = p, r.sender.RequestFuture(r.lookup.pidOf(p, r.identity), r.message, r.timeLeft())
}

// timeLeft is never negative, which would mean no timeout to a future.
func (r *request) timeLeft() time.Duration { return max(0, time.Until(r.deadline)) }

// await returns the response. After a dead letter, it sends the message to the grain's next
// activation. It repeats nothing after a timeout, because the grain may have handled the message.
func (r *request) await() (any, error) {
	for attempts := 1; ; attempts++ {
		response, err := r.response.Result()
		if !errors.Is(err, actor.ErrDeadLetter) || attempts == attemptsMax {
			return response, err
		}
		ctx, cancel := context.WithDeadline(context.Background(), r.deadline)
		p, err := r.lookup.client.Load().ResolveAfter(ctx, r.owner.Identity, r.owner.Epoch)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", actor.ErrDeadLetter, err)
		}
		r.send(p)
	}
}
