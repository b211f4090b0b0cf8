package protoactor

import (
	"errors"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// future is a result of [actor.NewFuture]: *actor.Future in protoactor-go of 2024, and the interface
// actor.Future in that of 2026. No name denotes both, so the methods that mention it belong to
// generic types, and their constructors infer the type argument from actor.NewFuture.
type future interface {
	PID() *actor.PID
	Result() (any, error)
}

// clusterContext is a [cluster.Context]. It uses berth's cache, which the servers invalidate,
// instead of the cluster's PidCache.
type clusterContext[F future] struct {
	lookup    *lookup
	newFuture func(*actor.ActorSystem, time.Duration) F
}

func newClusterContext[F future](l *lookup, newFuture func(*actor.ActorSystem, time.Duration) F) cluster.Context {
	return any(&clusterContext[F]{l, newFuture}).(cluster.Context)
}

// Request sends a message to a grain, and waits for the response.
func (c *clusterContext[F]) Request(identity, kind string, message any, options ...cluster.GrainCallOption) (any, error) {
	r, err := c.begin(identity, kind, message, options)
	if err != nil {
		return nil, err
	}
	defer c.lookup.requests.end()
	return r.await()
}

// RequestFuture resolves a grain and sends a message to it. It repeats the message like Request.
func (c *clusterContext[F]) RequestFuture(identity, kind string, message any, options ...cluster.GrainCallOption) (result F, err error) {
	r, err := c.begin(identity, kind, message, options)
	if err != nil {
		return result, err
	}
	system := c.lookup.cluster.ActorSystem
	if _, ok := r.sender.(*actor.RootContext); !ok {
		r.sender = system.Root // only an actor's own goroutine may use its context
	}
	result = c.newFuture(system, timeLeft(r.deadline))
	go func(pid *actor.PID) {
		defer c.lookup.requests.end()
		response, err := r.await()
		if errors.Is(err, actor.ErrTimeout) {
			return // the future times out by itself
		}
		if err != nil {
			response = &actor.DeadLetterResponse{}
		}
		system.Root.Send(pid, response)
	}(result.PID())
	return result, nil
}

// begin makes the first attempt of a request. If it succeeds, the caller must end the request.
func (c *clusterContext[F]) begin(identity, kind string, message any, options []cluster.GrainCallOption) (r *request, err error) {
	l := c.lookup
	call := cluster.NewGrainCallOptions(l.cluster)
	for _, option := range options {
		option(call)
	}
	if !l.requests.begin() {
		return nil, errShutDown
	}
	sent := false
	defer func() { // sender middleware may panic
		if !sent {
			l.requests.end()
		}
	}()
	r = &request{
		lookup:       l,
		identity:     identity,
		message:      message,
		sender:       call.Context,
		deadline:     time.Now().Add(call.Timeout),
		awaitsMember: true,
	}
	err = r.start(kind)
	sent = err == nil
	return r, err
}
