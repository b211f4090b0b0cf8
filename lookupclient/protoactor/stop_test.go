//go:build linux

package protoactor_test

import (
	"errors"
	"fmt"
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

// testGetAfterStop sends a one-way message to a grain that the sender has just seen terminate.
func (s *scripts) testGetAfterStop(t *testing.T) {
	var j journal
	s.on("phoenix", j.recorder("phoenix"))
	var want []string
	for i := range 9 {
		c := []*cluster.Cluster{s.client, s.members[0], s.members[1]}[i%3]
		old := c.Get("phoenix", scripted)
		if err := c.ActorSystem.Root.PoisonFuture(old).Wait(); err != nil {
			t.Fatal(err)
		}
		pid := c.Get("phoenix", scripted)
		if pid == nil || pid.Equal(old) {
			t.Fatalf("Get returned %v after %v had terminated", pid, old)
		}
		want = append(want, fmt.Sprint(i))
		c.ActorSystem.Root.Send(pid, wrapperspb.String(want[i]))
		j.expect(t, "phoenix", want...)
	}
}

// testForward checks that a dead letter behind a running grain ends the request.
func (s *scripts) testForward(t *testing.T) {
	s.on("gateway", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*wrapperspb.BoolValue); ok {
			ctx.Forward(ctx.ActorSystem().NewLocalPID("absent"))
		}
	})
	for _, c := range []*cluster.Cluster{s.client, s.members[0], s.members[1]} {
		begin := time.Now()
		_, err := c.Request("gateway", scripted, wrapperspb.Bool(true), longTimeout)
		if took := time.Since(begin); !errors.Is(err, actor.ErrDeadLetter) || took >= proctest.Timeout {
			t.Errorf("got %v after %v, want a dead letter before the timeout", err, took)
		}
	}
}

// testTerminatedEvent checks that all members learn of a grain's end.
func (s *scripts) testTerminatedEvent(t *testing.T) {
	var j journal
	for _, c := range s.members {
		proctest.Await(t, "the topology has two members", func() bool { return len(membersOf(c)) == 2 })
		c.ActorSystem.EventStream.Subscribe(func(event any) {
			if e, ok := event.(*cluster.ActivationTerminated); ok && e.ClusterIdentity.Identity == "mortal" {
				j.add(c.ActorSystem.ID, e.ClusterIdentity.Kind+" "+e.Pid.Id)
			}
		})
	}
	call(t, s.client, "mortal", "hello")
	pid := s.client.Get("mortal", scripted)
	s.client.ActorSystem.Root.Poison(pid)
	for _, c := range s.members {
		j.expect(t, c.ActorSystem.ID, scripted+" "+pid.Id)
	}
}

// startExpiringMember starts a member, and returns a function that ends its lease. That sets the
// member's clock back, because a renewal could follow a jump forward before a grain has noticed it.
func (s *scripts) startExpiringMember(t *testing.T, name string) (c *cluster.Cluster, expire func()) {
	var offset atomic.Int64
	offset.Store(int64(time.Hour))
	config := s.servers.config()
	config.StopTimeout = 2 * proctest.Timeout
	config.Member.Now = func() time.Duration { return lookupclient.BootClock() + time.Duration(offset.Load()) }
	return startMembers(t, 1, name, config, s.kind())[0], func() { offset.Store(0) }
}

// testLeaseCheck ends the lease while a grain and its descendants have messages and continuations in
// their mailboxes.
func (s *scripts) testLeaseCheck(t *testing.T) {
	c, expire := s.startExpiringMember(t, "lease")
	const actors = 3
	var late journal
	var busy, stopped atomic.Int32
	expired := make(chan struct{})
	var receive func(depth int) actor.ReceiveFunc
	receive = func(depth int) actor.ReceiveFunc {
		return func(ctx actor.Context) {
			if _, ok := ctx.Message().(*actor.Stopped); ok {
				stopped.Add(1)
			}
			switch text(ctx) {
			case "pause":
				if depth+1 < actors {
					ctx.Send(ctx.Spawn(actor.PropsFromFunc(receive(depth+1))), ctx.Message())
				}
				done := actor.NewFuture(ctx.ActorSystem(), 0)
				_ = done.Wait()
				ctx.ReenterAfter(done, func(any, error) { late.add("late", fmt.Sprint("continuation at depth ", depth)) })
				ctx.Send(ctx.Self(), wrapperspb.String("step"))
				busy.Add(1)
				<-expired
			case "step":
				late.add("late", fmt.Sprint("handler at depth ", depth))
			}
		}
	}
	s.on("lease", receive(0))
	first, second := send(t, c, "lease", "pause"), send(t, c, "lease", "queued")
	proctest.Await(t, "all actors are busy", func() bool { return busy.Load() == actors })
	expire()
	close(expired)
	if a, b := epochFrom(t, first), epochFrom(t, second); b <= a {
		t.Errorf("the queued message was handled under epoch %d, whose lease had expired; the first had %d", b, a)
	}
	proctest.Await(t, "all actors have stopped", func() bool { return stopped.Load() == actors })
	if got := late.get("late"); len(got) > 0 {
		t.Errorf("these began after the lease, want none: %q", got)
	}
}

// testForwardToChild ends the lease while a request that the grain has handled waits for its child.
func (s *scripts) testForwardToChild(t *testing.T) {
	c, expire := s.startExpiringMember(t, "delegate")
	var handled atomic.Int32
	s.on("delegate", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*wrapperspb.BoolValue); ok && handled.Add(1) == 1 {
			expire()
			ctx.Forward(ctx.Spawn(actor.PropsFromFunc(func(actor.Context) {})))
			time.Sleep(100 * time.Millisecond) // the child reaches the request before it is stopped
		}
	})
	call(t, c, "delegate", "hello")
	_, err := c.Request("delegate", scripted, wrapperspb.Bool(true), cluster.WithTimeout(4*time.Second))
	if !errors.Is(err, actor.ErrTimeout) || handled.Load() != 1 {
		t.Errorf("the request was handled %d times and returned %v, want once and a timeout", handled.Load(), err)
	}
}

// testRejoin ends the lease of a grain whose Terminate calls another grain.
func (s *scripts) testRejoin(t *testing.T) {
	c, expire := s.startExpiringMember(t, "rejoin")
	var j journal
	s.on("polite", func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Stopped); ok && protoactor.LeaseLeft(ctx) == 0 {
			_, err := c.Request("directory", scripted, wrapperspb.String("goodbye"), cluster.WithTimeout(scriptsTTL/2))
			j.add("goodbye", fmt.Sprint(err))
		}
	})
	call(t, c, "polite", "hello")
	call(t, c, "directory", "hello")
	expire()
	j.expect(t, "goodbye", "<nil>")

	c.ActorSystem.EventStream.Subscribe(func(event any) {
		if m, ok := event.(*wrapperspb.StringValue); ok {
			j.add("broadcasts", m.Value)
		}
	})
	c.MemberList.BroadcastEvent(wrapperspb.String("to others"), false)
	c.MemberList.BroadcastEvent(wrapperspb.String("to all"), true)
	j.expect(t, "broadcasts", "to all")
}
