package protoactor

import (
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
)

// This file decides what a grain's actors may handle. It checks the lease right before each handler,
// because after a process pause a mailbox may run before berth has canceled the activation.

// guard is the receiver middleware of a grain's own actor. Its fields belong to that actor's
// goroutine.
type guard struct {
	grain    *grain
	instance *instance
	starting bool // the last message was Started or ClusterInit
	skipped  skippedMessages
	fanout   *fanout // nil unless the grain is a topic
}

// instance is one result of the kind's producer. A restart replaces it.
type instance struct {
	// started reports whether it has finished Started and Init. If not, it has no state to save, so
	// it gets no lifecycle message, and its continuations do not run.
	started bool
	// failed reports whether Started or Init began and did not return. It then gets no message at all.
	failed bool
}

func (d *guard) middleware(next actor.ReceiverFunc) actor.ReceiverFunc {
	g := d.grain
	return func(ctx actor.ReceiverContext, envelope *actor.MessageEnvelope) {
		if g.stopping.Load() {
			defer func() { // a panic would abort the stop halfway
				if x := recover(); x != nil {
					g.logPanic(x)
				}
			}()
		}
		d.starting = false
		switch m := envelope.Message.(type) {
		case *actor.PoisonPill:
			next(ctx, envelope) // counts the stop in the actor system's metrics
			g.stopActor()
		case *actor.Started, *cluster.ClusterInit:
			*d.instance, d.starting = instance{failed: true}, true
			if g.checkLease() {
				next(ctx, envelope)
				*d.instance = instance{started: true}
			}
		case *actor.Restarting:
			if d.instance.started && g.checkLease() {
				next(ctx, envelope)
			}
			d.instance = &instance{}
		case *actor.Stopping, *actor.Stopped:
			if d.instance.started {
				next(ctx, envelope)
			}
		case actor.SystemMessage, actor.AutoReceiveMessage:
			if d.instance.started && g.checkLease() {
				next(ctx, envelope)
			}
		default:
			if d.instance.failed && !g.discarding.Load() {
				g.giveUp("middleware has recovered a panic in Started or Init")
			}
			if g.discarding.Load() || !g.checkLease() {
				d.skipped.reject(g.actorSystem(), g.pid, envelope)
			} else if d.fanout == nil || !d.fanout.receive(ctx, m, envelope.Sender) {
				next(ctx, envelope)
			}
		}
	}
}

// onFailure records a panic. The kind's own middleware can fail a start after the actor has started.
func (d *guard) onFailure(message any) {
	switch message.(type) {
	case *actor.Started, *actor.Restart, *actor.Terminated: // the end of the last child completes a restart
		if d.starting {
			*d.instance = instance{failed: true}
		}
	}
}

// continuationCheck returns the check for a continuation of the current instance. The continuation
// may be due after a restart.
func (d *guard) continuationCheck() func() bool {
	owner := d.instance
	return func() bool { return owner.started && !d.grain.stopping.Load() && d.grain.checkLease() }
}

// childGuard is the middleware of all descendants of a grain's actor.
type childGuard struct {
	grain     *grain
	unstarted sync.Map // the IDs of the actors that were denied Started
}

// spawnMiddleware guards an actor, and the actors that it spawns.
func (d *childGuard) spawnMiddleware(next actor.SpawnFunc) actor.SpawnFunc {
	return func(system *actor.ActorSystem, id string, props *actor.Props, parent actor.SpawnerContext) (*actor.PID, error) {
		return next(system, id, props.Clone(
			actor.WithReceiverMiddleware(d.middleware), actor.WithSpawnMiddleware(d.spawnMiddleware),
			guardContinuations(actor.NewFuture, func() func() bool { return d.grain.checkLease }),
		), parent)
	}
}

func (d *childGuard) middleware(next actor.ReceiverFunc) actor.ReceiverFunc {
	return func(ctx actor.ReceiverContext, envelope *actor.MessageEnvelope) {
		allowed := true
		switch envelope.Message.(type) {
		case *actor.PoisonPill:
		case *actor.Stopping, *actor.Stopped:
			_, unstarted := d.unstarted.Load(ctx.Self().Id)
			allowed = !unstarted
		case *actor.Started:
			allowed = d.grain.checkLease()
			if !allowed {
				d.unstarted.Store(ctx.Self().Id, nil)
			}
		default:
			allowed = d.grain.checkLease()
			if !allowed {
				// Without the sender, which would repeat a request that the grain has handled and forwarded.
				ctx.ActorSystem().DeadLetter.SendUserMessage(ctx.Self(), envelope.Message)
			}
		}
		if allowed {
			next(ctx, envelope)
		}
	}
}

// guardContinuations returns the option that runs a continuation of ReenterAfter only if its check
// returns true. ReenterAfter gets that check from newCheck. No middleware sees continuations. The
// first argument is for inferring F.
//
// It leaves a context alone that a decorator of the application has replaced, because the
// application may assert that context's type.
func guardContinuations[F future](_ func(*actor.ActorSystem, time.Duration) F, newCheck func() func() bool) actor.PropsOption {
	return actor.WithContextDecorator(func(next actor.ContextDecoratorFunc) actor.ContextDecoratorFunc {
		return func(ctx actor.Context) actor.Context {
			if plain, ok := ctx.(plainContext); ok {
				ctx = any(&reentrantContext[F]{plain, newCheck}).(actor.Context)
			}
			return next(ctx)
		}
	})
}

// plainContext has the interfaces of protoactor-go's own context.
type plainContext interface {
	actor.Context
	actor.Supervisor
	actor.MessageInvoker
}

// reentrantContext is a context with guarded continuations.
type reentrantContext[F future] struct {
	plainContext
	newCheck func() func() bool
}

// reenterer is the method of [actor.Context] that reentrantContext replaces.
type reenterer[F future] interface {
	ReenterAfter(F, func(any, error))
}

func (c *reentrantContext[F]) ReenterAfter(f F, continuation func(any, error)) {
	allowed := c.newCheck()
	any(c.plainContext).(reenterer[F]).ReenterAfter(f, func(result any, err error) {
		if allowed() {
			continuation(result, err)
		}
	})
}
