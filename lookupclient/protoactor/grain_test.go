//go:build linux

package protoactor_test

import (
	"errors"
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
	"github.com/berth/berth/lookupclient/protoactor"
)

// scripts has two members and a client in this process. Each grain runs the function that the test
// has registered for its identity, and then responds to a string with its epoch.
type scripts struct {
	servers    *servers
	members    []*cluster.Cluster
	client     *cluster.Cluster
	byIdentity sync.Map
	panicked   atomic.Bool
}

// scripted is a kind that berth could not name as it is.
const scripted = "my/Kind"

// nearby is a kind whose grains do nothing.
const nearby = "nearby"

// recovering is the identity for which the middleware of the scripted kind recovers all panics.
const recovering = "middleware recovers"

const stopTimeout = 8 * time.Second

func (s *scripts) kind() *cluster.Kind {
	panicky := func(next actor.ReceiverFunc) actor.ReceiverFunc {
		return func(ctx actor.ReceiverContext, e *actor.MessageEnvelope) {
			identity := cluster.GetClusterIdentity(ctx).Identity
			if identity == recovering {
				defer func() { _ = recover() }()
			}
			if identity == fmt.Sprintf("middleware panics at %T", e.Message) {
				panic("in middleware")
			}
			next(ctx, e)
			if identity == fmt.Sprintf("middleware panics once after %T", e.Message) && !s.panicked.Swap(true) {
				panic("in middleware")
			}
		}
	}
	return cluster.NewKind(scripted, actor.PropsFromFunc(func(ctx actor.Context) {
		if script, ok := s.byIdentity.Load(cluster.GetClusterIdentity(ctx).Identity); ok {
			script.(func(actor.Context))(ctx)
		}
		if _, ok := ctx.Message().(*wrapperspb.StringValue); ok && ctx.Sender() != nil {
			ctx.Respond(wrapperspb.UInt64(uint64(protoactor.Epoch(ctx))))
		}
	}, actor.WithReceiverMiddleware(panicky)))
}

func (s *scripts) on(identity string, script func(actor.Context)) {
	s.byIdentity.Store(identity, script)
}

// text returns the string that a grain is handling, or "".
func text(ctx actor.Context) string {
	m, _ := ctx.Message().(*wrapperspb.StringValue)
	return m.GetValue()
}

var longTimeout = cluster.WithTimeout(proctest.Timeout)

// call returns the epoch of the activation that handled the message.
func call(t *testing.T, c *cluster.Cluster, identity, message string) uint64 {
	t.Helper()
	response, err := c.Request(identity, scripted, wrapperspb.String(message), longTimeout)
	if err != nil {
		t.Errorf("request to %.40q: %v", identity, err)
	}
	epoch, _ := response.(*wrapperspb.UInt64Value)
	return epoch.GetValue()
}

// future is a result of RequestFuture in any version of protoactor-go.
type future interface{ Result() (any, error) }

func send(t *testing.T, c *cluster.Cluster, identity, message string) future {
	t.Helper()
	future, err := c.RequestFuture(identity, scripted, wrapperspb.String(message), longTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return future
}

func epochFrom(t *testing.T, future future) uint64 {
	t.Helper()
	response, err := future.Result()
	if err != nil {
		t.Error(err)
	}
	epoch, _ := response.(*wrapperspb.UInt64Value)
	return epoch.GetValue()
}

// scriptsTTL is long, because creating actor systems under the race detector can stall this process,
// and its members must not lose their leases then.
const scriptsTTL = 30 * time.Second

// TestGrains does not run in parallel with the fault tests, whose clients it would slow down.
func TestGrains(t *testing.T) {
	s := &scripts{servers: startServers(t, "--member-ttl", scriptsTTL.String())}
	config := s.servers.config()
	config.StopTimeout = stopTimeout
	s.members = startMembers(t, 2, "scripts", config, s.kind(), cluster.NewKind(nearby, actor.PropsFromFunc(func(actor.Context) {})))
	s.client = startClient(t, "scripts", config)
	for name, test := range map[string]func(*testing.T){
		"identities": s.testIdentities, "self": s.testSelf, "passivation": s.testPassivation, "stop": s.testStop, "slow mailbox": s.testSlowMailbox,
		"timeout": s.testTimeout, "handler panic": s.testHandlerPanic, "init panic": s.testInitPanic, "stop panic": s.testStopPanic,
		"pub-sub": s.testPubSub, "cache": s.testCache, "topology": s.testTopology, "abrupt shutdown": s.testAbruptShutdown,
		"block": s.testBlock, "lease check": s.testLeaseCheck, "start errors": s.testStartErrors, "example": s.testExample,
		"start panic in middleware": s.testMiddlewareStartPanic, "stop in batch": s.testStopInBatch, "absent kind": s.testAbsentKind,
		"concurrent wake": s.testConcurrentWake, "graceful shutdown": s.testGracefulShutdown, "get after stop": s.testGetAfterStop,
		"forward": s.testForward, "terminated event": s.testTerminatedEvent, "rejoin": s.testRejoin,
		"options": s.testOptions, "lookup conflict": s.testLookupConflict, "prefer-local": s.testPreferLocal,
		"continuation after restart": s.testContinuationAfterRestart, "recovered start panic": s.testRecoveredStartPanic,
		"forward to child": s.testForwardToChild, "gossip": s.testGossip,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func (s *scripts) testIdentities(t *testing.T) {
	long := strings.Repeat("long", 5000)
	epochs := map[uint64]bool{}
	for _, identity := range []string{"", "%", "%25", "a/b", "a\x00\n", "\xff\xfe", "é ", long, long + "\xff"} {
		var handled atomic.Bool
		s.on(identity, func(ctx actor.Context) {
			if text(ctx) == "hello" && cluster.GetClusterIdentity(ctx).Kind == scripted {
				handled.Store(true)
			}
		})
		epoch := call(t, s.client, identity, "hello")
		if again := call(t, s.members[0], identity, "hello"); !handled.Load() || again != epoch || epochs[epoch] {
			t.Errorf("identity %.40q: handled = %t, under the epochs %d and %d; earlier ones had %v", identity, handled.Load(), epoch, again, epochs)
		}
		epochs[epoch] = true
	}
	_, err := s.client.Request("a", "unknown", wrapperspb.String("hello"), cluster.WithTimeout(3*time.Second))
	if !errors.Is(err, lookupclient.ErrNoMember) {
		t.Errorf("request to an unknown kind: %v", err)
	}
}

// testSelf checks that Get starts a grain, and that its PID behaves like that of any actor.
func (s *scripts) testSelf(t *testing.T) {
	self := make(chan *actor.PID, 2)
	var childStopped, stoppedWithLease atomic.Bool
	s.on("self", func(ctx actor.Context) {
		switch ctx.Message().(type) {
		case *cluster.ClusterInit:
			self <- ctx.Self()
			ctx.Spawn(actor.PropsFromFunc(func(child actor.Context) {
				_, ok := child.Message().(*actor.Stopped)
				childStopped.Store(ok && protoactor.Epoch(child) == 0)
			}))
		case *wrapperspb.BoolValue:
			ctx.ReenterAfter(actor.NewFuture(ctx.ActorSystem(), time.Millisecond), func(any, error) { ctx.Respond(wrapperspb.Bool(true)) })
		case *actor.Stopped:
			stoppedWithLease.Store(protoactor.LeaseLeft(ctx) > 0)
		}
	})
	root, pid := s.client.ActorSystem.Root, s.client.Get("self", scripted)
	if pid == nil {
		t.Fatal("Get returned nil")
	}
	if got := <-self; !pid.Equal(got) {
		t.Errorf("Self() = %v, but Get returned %v", got, pid)
	}
	if err := root.RequestFuture(pid, wrapperspb.Bool(true), proctest.Timeout).Wait(); err != nil {
		t.Errorf("reentrant request: %v", err)
	}
	first := call(t, s.client, "self", "hello")
	if err := root.PoisonFuture(pid).Wait(); err != nil || !childStopped.Load() || !stoppedWithLease.Load() {
		t.Errorf("poison: %v; the child has stopped: %t; Stopped had a lease: %t", err, childStopped.Load(), stoppedWithLease.Load())
	}
	if second := call(t, s.client, "self", "hello"); first == 0 || second <= first {
		t.Errorf("epoch %d follows %d", second, first)
	}
	if err := root.RequestFuture(pid, wrapperspb.String("hello"), proctest.Timeout).Wait(); !errors.Is(err, actor.ErrDeadLetter) {
		t.Errorf("request to the earlier PID: %v", err)
	}
}

// testPassivation calls grains at about their idle timeout. Each request must be handled once.
func (s *scripts) testPassivation(t *testing.T) {
	const grains, rounds, idle = 6, 30, 100 * time.Millisecond
	var handled, stops atomic.Int32
	var callers sync.WaitGroup
	for i := range grains {
		identity := fmt.Sprint("idle-", i)
		s.on(identity, func(ctx actor.Context) {
			switch ctx.Message().(type) {
			case *wrapperspb.StringValue:
				handled.Add(1)
				ctx.SetReceiveTimeout(idle)
			case *actor.ReceiveTimeout:
				ctx.Poison(ctx.Self())
			case *actor.Stopped:
				stops.Add(1)
			}
		})
		callers.Go(func() {
			for round := range rounds {
				if round%2 == 0 {
					call(t, s.members[i%2], identity, "hello")
				} else if future, err := s.client.RequestFuture(identity, scripted, wrapperspb.String("hello"), longTimeout); err != nil {
					t.Error(err)
				} else {
					epochFrom(t, future)
				}
				time.Sleep(idle + time.Duration(round%10-3)*time.Millisecond)
			}
		})
	}
	callers.Wait()
	if handled.Load() != grains*rounds || stops.Load() < grains {
		t.Errorf("%d requests were handled %d times, with %d passivations", grains*rounds, handled.Load(), stops.Load())
	}
}

// testStop queues a request behind one that stops the grain. A poisoned grain still handles it, and
// a stopped grain leaves it to its successor. A request after the stop always goes there.
func (s *scripts) testStop(t *testing.T) {
	for _, how := range []string{"poison", "stop"} {
		queued, stopped, resume := make(chan struct{}), make(chan struct{}), make(chan struct{})
		s.on(how, func(ctx actor.Context) {
			if text(ctx) == how {
				<-queued
				map[string]func(*actor.PID){"poison": ctx.Poison, "stop": ctx.Stop}[how](ctx.Self())
				close(stopped)
				<-resume
			}
		})
		first, second := send(t, s.client, how, how), send(t, s.client, how, "queued")
		s.flush(t)
		close(queued)
		<-stopped
		third := send(t, s.client, how, "late")
		s.flush(t)
		close(resume)
		if a, b, c := epochFrom(t, first), epochFrom(t, second), epochFrom(t, third); (b == a) != (how == "poison") || c <= a {
			t.Errorf("%s: the requests were handled under the epochs %d, %d and %d", how, a, b, c)
		}
	}
}

// flush waits until the client's earlier messages have arrived at all members.
func (s *scripts) flush(t *testing.T) {
	for _, m := range s.members {
		nobody := m.ActorSystem.NewLocalPID("absent")
		if err := s.client.ActorSystem.Root.RequestFuture(nobody, wrapperspb.Bool(true), proctest.Timeout).Wait(); !errors.Is(err, actor.ErrDeadLetter) {
			t.Errorf("request to no actor: %v", err)
		}
	}
}

// testSlowMailbox removes a grain whose mailbox would take longer than the stop timeout.
func (s *scripts) testSlowMailbox(t *testing.T) {
	const each = 100 * time.Millisecond
	var stopped, leased atomic.Bool
	s.on("slow", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Stopped); ok && !stopped.Swap(true) {
			leased.Store(protoactor.LeaseLeft(ctx) > 0)
		} else if text(ctx) != "" && !stopped.Load() {
			time.Sleep(each)
		}
	})
	var futures []future
	for range 2 * stopTimeout / each {
		futures = append(futures, send(t, s.client, "slow", "work"))
	}
	s.client.ActorSystem.Root.Poison(s.client.Get("slow", scripted))
	var epochs []uint64
	for _, future := range futures {
		epochs = append(epochs, epochFrom(t, future))
	}
	epochs = slices.Compact(epochs)
	if len(epochs) != 2 || !leased.Load() {
		t.Errorf("the requests were handled under the epochs %v; Stopped had a lease: %t", epochs, leased.Load())
	}
}

// testTimeout checks that a request which may have been handled is not repeated.
func (s *scripts) testTimeout(t *testing.T) {
	var handled atomic.Int32
	s.on("silent", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*wrapperspb.BoolValue); ok {
			handled.Add(1)
			ctx.Poison(ctx.Self())
		}
	})
	call(t, s.client, "silent", "start")
	_, err := s.client.Request("silent", scripted, wrapperspb.Bool(true), cluster.WithTimeout(4*time.Second))
	future, err2 := s.client.RequestFuture("silent", scripted, wrapperspb.Bool(true), cluster.WithTimeout(4*time.Second))
	if err2 == nil {
		err2 = future.Wait()
	}
	if !errors.Is(err, actor.ErrTimeout) || !errors.Is(err2, actor.ErrTimeout) || handled.Load() != 2 {
		t.Errorf("two requests were handled %d times, and returned %v and %v", handled.Load(), err, err2)
	}
}

// testHandlerPanic checks that a grain restarts in place ten times, and then ends.
func (s *scripts) testHandlerPanic(t *testing.T) {
	var restarts atomic.Int32
	s.on("panics", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Restarting); ok {
			restarts.Add(1)
		} else if text(ctx) == "panic" {
			panic("in a handler")
		}
	})
	first := call(t, s.client, "panics", "hello")
	send(t, s.client, "panics", "panic")
	if epoch := call(t, s.client, "panics", "hello"); epoch != first || restarts.Load() != 1 {
		t.Errorf("after one panic: epoch %d follows %d, with %d restarts", epoch, first, restarts.Load())
	}
	for range 10 {
		send(t, s.client, "panics", "panic")
	}
	if epoch := call(t, s.client, "panics", "hello"); epoch <= first || restarts.Load() != 10 {
		t.Errorf("after eleven panics: epoch %d follows %d, with %d restarts", epoch, first, restarts.Load())
	}
}

// recordLifecycle records the messages in which a grain might save its state.
func recordLifecycle(j *journal, ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *actor.Restarting, *actor.Stopping, *actor.Stopped:
		j.add("lifecycle", fmt.Sprintf("%T", m))
	}
}

// testInitPanic fails the starts of three activations, which berth would block as a crash loop.
func (s *scripts) testInitPanic(t *testing.T) {
	const startsEach, activations = 11, 3
	var j journal
	s.on("broken", func(ctx actor.Context) {
		recordLifecycle(&j, ctx)
		if _, ok := ctx.Message().(*cluster.ClusterInit); ok {
			j.add("epochs", fmt.Sprint(protoactor.Epoch(ctx)))
			if len(j.get("epochs")) <= startsEach*activations+1 {
				panic("in Init")
			}
		}
	})
	call(t, s.client, "broken", "hello")
	if got := slices.Compact(j.get("epochs")); len(got) != activations+1 {
		t.Errorf("the grain started under the epochs %v, want %d of them", got, activations+1)
	}
	s.client.ActorSystem.Root.Poison(s.client.Get("broken", scripted))
	j.expect(t, "lifecycle", "*actor.Stopping", "*actor.Stopped") // only of the instance that has started
}

// testMiddlewareStartPanic fails a start like a plugin that loads the state after Started.
func (s *scripts) testMiddlewareStartPanic(t *testing.T) {
	const identity = "middleware panics once after *actor.Started"
	var j journal
	s.on(identity, func(ctx actor.Context) { recordLifecycle(&j, ctx) })
	call(t, s.client, identity, "hello")
	if got := j.get("lifecycle"); len(got) > 0 || !s.panicked.Load() {
		t.Errorf("panicked = %t, and the instance got %q; want true and nothing", s.panicked.Load(), got)
	}
}

// testStopPanic checks that a panic during a stop frees the identity without the stop timeout.
func (s *scripts) testStopPanic(t *testing.T) {
	var stopped atomic.Bool
	s.on("grain panics", func(ctx actor.Context) {
		switch ctx.Message().(type) {
		case *actor.Stopping:
			panic("in Stopping")
		case *actor.Stopped:
			stopped.Store(true)
			panic("in Stopped")
		}
	})
	const at = "middleware panics at *actor."
	for _, identity := range []string{"grain panics", at + "PoisonPill", at + "Stopping", at + "Stopped"} {
		first, begin := call(t, s.client, identity, "hello"), time.Now()
		s.client.ActorSystem.Root.Poison(s.client.Get(identity, scripted))
		if epoch := call(t, s.client, identity, "hello"); epoch <= first || time.Since(begin) >= stopTimeout {
			t.Errorf("%s: epoch %d follows %d after %v", identity, epoch, first, time.Since(begin))
		}
	}
	if !stopped.Load() {
		t.Error("the grain did not get Stopped after its panic in Stopping")
	}
}
