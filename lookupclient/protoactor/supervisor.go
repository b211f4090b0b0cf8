package protoactor

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/lookupclient"
)

// supervisorName is the ID in the supervisor's PID. Members of all versions must agree on it.
const supervisorName = "$berth"

// concurrentStops is how many grains of a kind may stop concurrently. A grain that stops may be
// waiting for another one's next activation, so this is far above berth's default.
const concurrentStops = 1024

// supervisor creates a member's grains, and is the parent of their actors. It is an [actor.Process]
// without a mailbox, so it handles a failure on the goroutine of the actor that failed.
type supervisor struct {
	cluster     *cluster.Cluster
	stopTimeout time.Duration
	parent      parentContext
	newFanout   func() *fanout
	grains      sync.Map // from the ID in a PID to its *grain
	spawns      atomic.Uint64
}

// parentContext makes the supervisor the parent of the actors that are spawned with it.
type parentContext struct {
	*actor.RootContext
	pid *actor.PID
}

func (c parentContext) Self() *actor.PID { return c.pid }

func newSupervisor(c *cluster.Cluster, stopTimeout time.Duration, newFanout func() *fanout) *supervisor {
	s := &supervisor{cluster: c, stopTimeout: stopTimeout, newFanout: newFanout}
	s.parent = parentContext{c.ActorSystem.Root, c.ActorSystem.NewLocalPID(supervisorName)}
	c.ActorSystem.ProcessRegistry.Add(s, supervisorName)
	return s
}

// temporaryPID returns an unused PID for spawning an actor.
func (s *supervisor) temporaryPID() *actor.PID {
	return s.cluster.ActorSystem.NewLocalPID(supervisorName + "/" + strconv.FormatUint(s.spawns.Add(1), 10))
}

// grainOf returns the grain whose actor has that context, or nil.
func grainOf(ctx ActorContext) *grain {
	process, _ := ctx.ActorSystem().ProcessRegistry.GetLocal(ctx.Parent().GetId())
	if s, ok := process.(*supervisor); ok {
		return s.find(ctx.Self())
	}
	return nil
}

func (s *supervisor) find(pid *actor.PID) *grain {
	value, _ := s.grains.Load(pid.GetId())
	g, _ := value.(*grain)
	return g
}

// kinds returns the callbacks for all kinds of the cluster, by their names in berth.
func (s *supervisor) kinds() map[string]lookupclient.Kind {
	kinds := map[string]lookupclient.Kind{}
	for _, name := range s.cluster.GetClusterKinds() {
		kind := s.cluster.GetClusterKind(name)
		kinds[encodeKind(s.cluster.Config.Name, name)] = lookupclient.Kind{
			Activate:      func(_ context.Context, a *lookupclient.Activation) error { return s.add(a, kind) },
			Run:           func(a *lookupclient.Activation) { a.Value.(*grain).run() },
			Deactivate:    func(a *lookupclient.Activation, _ lookupclient.Deactivation) { s.remove(a.Value.(*grain)) },
			MaxActivating: concurrentStops,
			StopTimeout:   s.stopTimeout,
		}
	}
	return kinds
}

// add registers a grain under its PID. It runs none of the application's code.
func (s *supervisor) add(a *lookupclient.Activation, kind *cluster.ActivatedKind) error {
	system := s.cluster.ActorSystem
	g := &grain{
		supervisor: s, activation: a, kind: kind, pid: system.NewLocalPID(processName(a.Identity, a.Epoch)),
		identity: make(chan string, 1), terminated: make(chan struct{}, 1),
	}
	g.guard.grain, g.guard.instance, g.childGuard.grain = g, &instance{}, g
	if kind.Kind == cluster.TopicActorKind {
		g.guard.fanout = s.newFanout()
	}
	if key := a.Identity.Key; !isHashed(key) && !g.offerIdentity(key) {
		return fmt.Errorf("the key %q starts with %s, but is not an encoded identity", key, escapedPrefix)
	}
	if _, ok := system.ProcessRegistry.Add(g, g.pid.Id); !ok {
		return fmt.Errorf("register %s: %w", g.pid.Id, actor.ErrNameExists)
	}
	s.grains.Store(g.pid.Id, g)
	a.Value = g
	return nil
}

func (s *supervisor) remove(g *grain) {
	g.deactivate()
	s.cluster.ActorSystem.ProcessRegistry.Remove(g.pid)
	s.grains.Delete(g.pid.Id)
}

// SendUserMessage implements [actor.Process]. A PID is a probe: the response is whether that grain
// accepts messages.
func (s *supervisor) SendUserMessage(pid *actor.PID, message any) {
	_, content, sender := actor.UnwrapEnvelope(message)
	if probed, ok := content.(*actor.PID); ok && sender != nil {
		g := s.find(probed)
		s.cluster.ActorSystem.Root.Send(sender, wrapperspb.Bool(g != nil && g.accepts()))
		return
	}
	s.cluster.ActorSystem.DeadLetter.SendUserMessage(pid, message)
}

// Stop implements [actor.Process]. The supervisor cannot be stopped.
func (s *supervisor) Stop(*actor.PID) {}

// SendSystemMessage implements [actor.Process].
func (s *supervisor) SendSystemMessage(_ *actor.PID, message any) {
	switch m := message.(type) {
	case *actor.Terminated: // a parent gets this after Stopped, whereas a watcher may get it before
		if g := s.find(m.Who); g != nil {
			g.markTerminated()
		}
	case *actor.Failure:
		if g := s.find(m.Who); g != nil {
			failure{g, m}.handle()
		}
	}
}

// failure is a panic of a grain's actor, whose mailbox is suspended now. It implements
// [actor.Supervisor] for that one actor.
type failure struct {
	grain *grain
	*actor.Failure
}

// handle restarts the actor like protoactor-go's own lookup, unless it is stopping.
func (f failure) handle() {
	g := f.grain
	switch f.Message.(type) {
	case *actor.PoisonPill:
		g.stopActor()
		return
	case *actor.Stop, *actor.Terminated:
		if g.stopping.Load() { // the guard recovers the actor's own panics, so middleware has failed
			g.abandon()
			return
		}
	}
	g.guard.onFailure(f.Message)
	if !g.guard.instance.started && !g.accepts() {
		g.discarding.Store(true) // further starts would only delay the stop
	}
	if g.discarding.Load() {
		f.ResumeChildren()
		return
	}
	actor.DefaultSupervisorStrategy().HandleFailure(g.actorSystem(), f, f.Who, f.RestartStats, f.Reason, f.Message)
}

func (f failure) Children() []*actor.PID        { return []*actor.PID{f.Who} }
func (f failure) EscalateFailure(_, _ any)      { f.StopChildren() }
func (f failure) RestartChildren(...*actor.PID) { f.grain.system.put(&actor.Restart{}) }
func (f failure) ResumeChildren(...*actor.PID)  { f.grain.system.put(&actor.ResumeMailbox{}) }

func (f failure) StopChildren(...*actor.PID) {
	f.grain.giveUp(f.Reason)
	f.ResumeChildren() // so that the mailbox reaches the pill
}
