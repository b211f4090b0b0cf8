package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

func TestGroup_Replicates(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		for i := range 200 {
			if r := l.MustPropose(grouptest.Place(fmt.Sprint(i))); r.Verdict != placement.Done {
				t.Fatalf("place %d: got %v, want Done", i, r.Verdict)
			}
		}
		if v := c.Agree(); v.Term != l.Group.Tenure().Term {
			t.Errorf("the view has term %d, want the tenure's %d", v.Term, l.Group.Tenure().Term)
		}
		for _, n := range c.Others(l) {
			if _, err := n.Propose(grouptest.Place("x")); !errors.Is(err, raftgroup.ErrNotLeader) {
				t.Errorf("%s: propose: %v, want ErrNotLeader", n.Name, err)
			}
			if _, err := n.Group.CheckLeadership(context.Background(), 0); !errors.Is(err, raftgroup.ErrNotLeader) {
				t.Errorf("%s: leadership check: %v, want ErrNotLeader", n.Name, err)
			}
			if leader, _ := n.Group.Leader(); leader != l.Name {
				t.Errorf("%s: Leader = %q, want %q", n.Name, leader, l.Name)
			}
		}
	})
}

// failover takes out the leader and returns how long it takes until another one commits.
func failover(t *testing.T, c *grouptest.Cluster, how func(*grouptest.Node)) time.Duration {
	t.Helper()
	l := c.Leader(nil)
	time.Sleep(time.Duration(len(c.Nodes)) * 777 * time.Millisecond)
	begin := time.Now()
	how(l)
	next := c.Leader(l)
	next.MustPropose(grouptest.Join("m"))
	return time.Since(begin)
}

func TestFailover_LAN(t *testing.T) {
	for name, how := range map[string]func(*grouptest.Cluster) func(*grouptest.Node){
		"isolated": func(c *grouptest.Cluster) func(*grouptest.Node) {
			return func(n *grouptest.Node) { c.Isolate(n, true) }
		},
		"killed": func(*grouptest.Cluster) func(*grouptest.Node) { return func(n *grouptest.Node) { n.Kill() } },
	} {
		var took []time.Duration
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			for range longtest.Rounds(100, 10) {
				l := c.Leader(nil)
				took = append(took, failover(t, c, how(c)))
				if l.Group == nil {
					l.Start()
				}
				c.Isolate(l, false)
				c.Agree()
			}
		})
		p50, p90, limit := grouptest.Percentile(took, 50), grouptest.Percentile(took, 90), took[len(took)-1]
		t.Logf("%s: failover p50 %v, p90 %v, max %v", name, p50, p90, limit)
		judged := p90
		if !longtest.Full() {
			judged = p50 // ten samples are too few for a p90
		}
		if judged > 1500*time.Millisecond {
			t.Errorf("%s: failover took %v, want under 1.5s", name, judged)
		}
	}
}

func TestGroup_RestartKeepsState(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		for i := range 50 {
			l.MustPropose(grouptest.Place(fmt.Sprint(i)))
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.Leader(nil)
		v := c.Agree()
		if _, pending := v.Count(); pending != 50 {
			t.Errorf("%d placements are there after the restart, want 50", pending)
		}
	})
}

// hashicorp/raft writes term 1 before the initial configuration. A server that was killed in
// between has only the term.
func TestBootstrap_ResumesAfterCrash(t *testing.T) {
	for _, n := range []int{1, 3} {
		grouptest.Run(t, n, func(t *testing.T, c *grouptest.Cluster) {
			c.Leader(nil).MustPropose(grouptest.Join("m1"))
			c.Agree()
		}, withTerm(t, 1))
	}
}

// A server with a later term and nothing else has lost its data. It must not bootstrap again.
func TestBootstrap_SkipsLaterTerm(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		time.Sleep(time.Minute)
		if c.Nodes[0].Group.Tenure() != nil {
			t.Error("the server bootstrapped and leads, want no leader")
		}
	}, withTerm(t, 2))
}

// withTerm starts each server's disk with the given term.
func withTerm(t *testing.T, term uint64) grouptest.Option {
	return grouptest.WithConfig(func(c *raftgroup.Config) {
		if err := c.Stores.Vote.SetUint64([]byte("CurrentTerm"), term); err != nil {
			t.Fatal(err)
		}
	})
}

// Addresses are not part of Raft's configuration, so all servers may change theirs together.
func TestGroup_RestartWithNewAddresses(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).MustPropose(grouptest.Join("m1"))
		for _, n := range c.Nodes {
			n.Kill()
		}
		for i, n := range c.Nodes {
			c.Address[n.Name] = fmt.Sprintf("elsewhere%d:9999", (i+1)%3)
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		r := c.Leader(nil).MustPropose(grouptest.Place("1"))
		if r.Verdict != placement.Done {
			t.Errorf("place: got %v, want Done", r.Verdict)
		}
		c.Agree()
	})
}

func TestGroup_StopsOnStalledDisk(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Disk.Stall(true)
		begin := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Join("m")))
		if _, ok := errors.AsType[*raftgroup.UnknownError](err); !ok || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("proposal into a stalled disk: %v, want an UnknownError of the deadline", err)
		}
		for {
			if stopped, _ := l.Stops(); len(stopped) > 0 {
				if !errors.Is(stopped[0], storage.ErrStalled) {
					t.Errorf("stopped by %v, want ErrStalled", stopped[0])
				}
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(begin); took > raftgroup.LAN.Stall+time.Second {
			t.Errorf("the server stopped after %v, want within a second of %v", took, raftgroup.LAN.Stall)
		}
		// Its process would have exited by now. The others continue.
		c.Net.Reset(l.Name)
		c.Isolate(l, true)
		c.Leader(l).MustPropose(grouptest.Join("m"))
		l.Disk.Stall(false)
	})
}

func TestGroup_StopsOnDiskError(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Disk.Fail(1)
		_, err := l.Propose(grouptest.Join("m"))
		if _, ok := errors.AsType[*raftgroup.UnknownError](err); !ok {
			t.Errorf("proposal into a failing disk: %v, want an UnknownError", err)
		}
		if stopped, _ := l.Stops(); len(stopped) != 1 || !errors.Is(stopped[0], raftnodetest.ErrDisk) {
			t.Errorf("stopped by %v, want the disk's error once", stopped)
		}
	})
}

func TestGroup_StopsOnBadEntry(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		_, err := l.Group.Propose(context.Background(), []byte{0xff})
		if _, ok := errors.AsType[*raftgroup.UnknownError](err); !ok {
			t.Errorf("undecodable command: got %v, want an UnknownError", err)
		}
		if stopped, _ := l.Stops(); len(stopped) != 1 {
			t.Errorf("stopped by %v, want once", stopped)
		}
	})
}

// A nearly full queue accepts a large call as readily as a small one, because the driver proposes
// thousands of expiries in one call.
func TestPropose_FullQueue(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		l.Disk.Slow(100 * time.Millisecond)
		full := slices.Repeat([][]byte{grouptest.Encode(t, grouptest.Place("1"))}, snapshot.ResultsMax*3/8)
		done := make(chan error)
		for range 2 { // some of the first call's commands are in flight by then, which leaves a little room
			go func() {
				_, err := l.Group.ProposeAll(context.Background(), full)
				done <- err
			}()
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := l.Propose(grouptest.Place("1")); !errors.Is(err, raftgroup.ErrQueueFull) {
			t.Errorf("Propose into a full queue = %v, want ErrQueueFull", err)
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Errorf("ProposeAll into a queue with space = %v, want nil", err)
			}
		}
		l.Disk.Slow(0)
		l.MustPropose(grouptest.Place("2"))
	})
}

func TestPropose_CanceledWhileQueued(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Disk.Slow(200 * time.Millisecond)
		// Two batches are in flight, so the third has to wait.
		results := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := l.Propose(grouptest.Join("m"))
				results <- err
			}()
			time.Sleep(time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		before := l.Group.View().Index
		_, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Join("late")))
		if _, ok := errors.AsType[*raftgroup.UnknownError](err); !errors.Is(err, context.DeadlineExceeded) || ok {
			t.Errorf("queued command: got %v, want DeadlineExceeded and no UnknownError", err)
		}
		for range 2 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Second)
		if v := c.Agree(); v.Roster.Find("late") != nil || v.Index == before {
			t.Error("want the two earlier commands applied, and not the canceled one")
		}
	})
}

func TestPropose_DeposedLeader(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Isolate(l, true)
		_, err := l.Propose(grouptest.Place("1"))
		var unknown *raftgroup.UnknownError
		if !errors.As(err, &unknown) {
			t.Errorf("a proposal of an isolated leader: %v, want an UnknownError", err)
		}
		if _, err := l.Propose(grouptest.Place("2")); !errors.Is(err, raftgroup.ErrNotLeader) || errors.As(err, &unknown) {
			t.Errorf("after it stepped down: %v, want ErrNotLeader", err)
		}
		c.Leader(l)
	})
}

func TestLeadershipCheck_CoversCommits(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		r := l.MustPropose(grouptest.Join("m1"))
		before := time.Now()
		p, err := l.Group.CheckLeadership(context.Background(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if p.Index < r.Index || p.Tenure != l.Group.Tenure() || time.Duration(p.T0) < before.Sub(grouptest.ClockStart) {
			t.Errorf("got leadership check %+v, want one of this tenure that covers index %d", p, r.Index)
		}
		// A delayed check shares the next batch, or causes its own if there is none.
		begin := time.Now()
		if _, err := l.Group.CheckLeadership(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 500*time.Millisecond {
			t.Errorf("a delayed leadership check returned after %v, %v; want 500ms", time.Since(begin), err)
		}
		begin = time.Now()
		go func() {
			time.Sleep(100 * time.Millisecond)
			l.MustPropose(grouptest.Place("1"))
		}()
		if _, err := l.Group.CheckLeadership(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 100*time.Millisecond {
			t.Errorf("a delayed leadership check returned after %v, %v; want it to share the batch at 100ms", time.Since(begin), err)
		}
	})
}

// A follower may publish an entry before the leader has applied it. A client that read it there
// must not get an older state from another server.
func TestLeadershipCheck_CoversFollowers(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		at, busy := c.Agree().Index, make(chan struct{})
		resume := sync.OnceFunc(func() { close(busy) })
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer resume()
		tasks.Go(func() { // keep the leader from applying later entries
			_, _ = l.Group.Await(t.Context(), func(v *snapshot.View) bool {
				if v.Index > at {
					<-busy
				}
				return v.Index > at
			})
		})
		synctest.Wait()
		l.Group.ApplyRaw(fsm.AppendEntry(nil, fsm.Batch{Term: l.Group.Tenure().Term}, nil))
		for l.Group.View().Index == at {
			time.Sleep(time.Millisecond)
		}
		tasks.Go(func() { l.MustPropose(grouptest.Place("1")) })
		f := c.Others(l)[0]
		shown, err := f.Group.Await(t.Context(), func(v *snapshot.View) bool {
			e, _ := v.Lookup(placement.Identity{Kind: "cart", Key: "1"})
			return e.Phase != placement.Absent
		})
		if err != nil || l.Group.View().Index >= shown.Index {
			t.Fatalf("setup: the follower is at %d and the leader at %d, %v; want the follower ahead", shown.Index, l.Group.View().Index, err)
		}
		tasks.Go(func() {
			if p, err := l.Group.CheckLeadership(t.Context(), 0); err != nil || p.Index < shown.Index {
				t.Errorf("the leadership check returned index %d, %v; want at least the follower's %d", p.Index, err, shown.Index)
			}
		})
		synctest.Wait()
		resume()
	})
}

// One entry from a leader whose wall clock was a minute ahead does not extend blocks by much, in
// this tenure or the next. The replicated clock eventually matches the wall clock again.
func TestClock_RecoversFromJumpAhead(t *testing.T) {
	for _, nextTenure := range []bool{false, true} {
		grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
			l := c.Leader(nil)
			ahead := uint64(time.Now().Add(time.Minute).UnixMilli())
			l.Group.ApplyRaw(fsm.AppendEntry(nil, fsm.Batch{Term: l.Group.Tenure().Term, Time: ahead}, nil))
			l.MustPropose(grouptest.Place("1"))
			if nextTenure {
				l.Kill()
				l.Start()
				l = c.Leader(nil)
			}
			if at := l.Group.View().Time; at < ahead {
				t.Fatalf("the replicated clock is at %d, want %d at least", at, ahead)
			}
			m1 := snapshot.Subject{Member: "m1"}
			l.MustPropose(&fsm.Block{Subject: m1, Lasts: 1000})
			for range 2100 { // many entries must not slow the clock down
				time.Sleep(time.Millisecond)
				l.MustPropose(grouptest.Place("1"))
			}
			if b, blocked := l.Group.View().Block(m1); blocked {
				t.Errorf("next tenure = %t: a block of 1s remains after 2s: %+v at time %d", nextTenure, b, l.Group.View().Time)
			}
			time.Sleep(3 * time.Minute)
			l.MustPropose(grouptest.Place("1"))
			if at, now := l.Group.View().Time, uint64(time.Now().UnixMilli()); at > now || at+1000 < now {
				t.Errorf("next tenure = %t: the replicated clock is at %d after 3 min, want within 1s before the wall clock's %d", nextTenure, at, now)
			}
		})
	}
}

func TestGroup_PromotesNonVoter(t *testing.T) {
	grouptest.Run(t, 4, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		late := c.Nodes[3]
		for i := range 20 {
			l.MustPropose(grouptest.Place(fmt.Sprint(i)))
		}
		ctx := context.Background()
		if err := l.Group.AddServer(ctx, late.Name); err != nil {
			t.Fatal(err)
		}
		c.Agree()
		if err := l.Group.Promote(ctx, late.Name); err != nil {
			t.Fatal(err)
		}
		voters := 0
		for _, s := range l.Group.Servers() {
			if s.Voter {
				voters++
			}
		}
		if voters != 4 {
			t.Errorf("%d voters, want 4", voters)
		}
		out := c.Others(l, late)[0]
		if err := l.Group.RemoveServer(ctx, out.Name); err != nil {
			t.Fatal(err)
		}
		out.Kill()
		l.MustPropose(grouptest.Place("after"))
		c.Agree()
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.BootstrapServers = c.BootstrapServers[:3]
		if c.Server == "s4" {
			c.BootstrapServers = nil
		}
	}))
}

func TestClose_EndsTenure(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		g := l.Group
		l.Close()
		if tenure := g.Tenure(); tenure != nil {
			t.Errorf("got a tenure of term %d after Close, want none", tenure.Term)
		}
	})
}

// Writing a large snapshot is slow. Close does not wait for it to finish.
func TestClose_AbortsSnapshot(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m"))
		go func(g *raftgroup.Group) { _ = g.TakeSnapshot() }(l.Group)
		time.Sleep(time.Second)
		begin := time.Now()
		l.Close() // with a timeout of ten seconds
		if took := time.Since(begin); took > 10*time.Second {
			t.Errorf("Close took %v, want at most 10s", took)
		}
	}, func(c *grouptest.Cluster) {
		c.Before = func(what string) error {
			if what == "write snapshot" { // less than the guard's stall timeout
				time.Sleep(4 * time.Second)
			}
			return nil
		}
	})
}
