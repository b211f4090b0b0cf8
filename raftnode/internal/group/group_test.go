package group_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/grouptest"
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/internal/storage"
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
			if _, err := n.Propose(grouptest.Place("x")); !errors.Is(err, group.ErrNotLeader) {
				t.Errorf("%s: propose: %v, want ErrNotLeader", n.Name, err)
			}
			if _, err := n.Group.Pulse(context.Background(), 0); !errors.Is(err, group.ErrNotLeader) {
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

// A partitioned server, including a previous leader, catches up within a second of healing, however
// long the outage was.
func TestHeal_Partition(t *testing.T) {
	rounds := map[time.Duration]int{time.Second: 8, 5 * time.Second: 8, 30 * time.Second: 6, 240 * time.Second: 3, 15 * time.Minute: 1}
	if !longtest.Full() {
		rounds = map[time.Duration]int{time.Second: 3, 5 * time.Second: 3, 30 * time.Second: 2} // longer outages exercise nothing new
	}
	for outage, rounds := range rounds {
		for _, leader := range []bool{false, true} {
			var took []time.Duration
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				for range rounds {
					l := c.Leader(nil)
					victim := l
					if !leader {
						victim = c.Others(l)[0]
					}
					c.Isolate(victim, true)
					time.Sleep(outage / 2)
					c.Leader(victim).MustPropose(grouptest.Join("m"))
					time.Sleep(outage / 2)
					c.Isolate(victim, false)
					begin := time.Now()
					c.Agree()
					took = append(took, time.Since(begin))
				}
			})
			if limit := grouptest.Percentile(took, 100); limit > time.Second {
				t.Errorf("outage %v, leader %t: caught up after %v, want under 1s", outage, leader, limit)
			}
		}
	}
}

// The same holds after a one-way partition, after the log was compacted, and after a restart.
func TestHeal_OtherOutages(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	oneWay := func(from, to func(c *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node) func(*grouptest.Cluster, *grouptest.Node, bool) {
		return func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) {
			for _, a := range from(c, victim) {
				for _, b := range to(c, victim) {
					c.Net.Cut(grouptest.HostOf(c.Address[a.Name]), grouptest.HostOf(c.Address[b.Name]), cut)
				}
			}
		}
	}
	itself := func(_ *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node { return []*grouptest.Node{victim} }
	others := func(c *grouptest.Cluster, victim *grouptest.Node) []*grouptest.Node { return c.Others(victim) }
	for name, tt := range map[string]struct {
		cut    func(c *grouptest.Cluster, victim *grouptest.Node, cut bool)
		writes int
	}{
		"hears nothing":   {oneWay(others, itself), 1},
		"is not heard":    {oneWay(itself, others), 1},
		"needs much":      {func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) { c.Isolate(victim, cut) }, 90},
		"needs the state": {func(c *grouptest.Cluster, victim *grouptest.Node, cut bool) { c.Isolate(victim, cut) }, 300},
		"does not run": {func(_ *grouptest.Cluster, victim *grouptest.Node, cut bool) {
			if cut {
				victim.Kill()
			} else {
				victim.Start()
			}
		}, 1},
	} {
		var took []time.Duration
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			for round := range longtest.Rounds(8, 4) {
				victim := c.Others(c.Leader(nil))[0]
				tt.cut(c, victim, true)
				time.Sleep(time.Duration(700+round*1370) * time.Millisecond)
				for range tt.writes {
					c.Leader(victim).MustPropose(grouptest.Join("m"))
				}
				time.Sleep(2500 * time.Millisecond)
				tt.cut(c, victim, false)
				begin := time.Now()
				c.Agree()
				took = append(took, time.Since(begin))
			}
		}, grouptest.WithConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
		p50, limit := grouptest.Percentile(took, 50), grouptest.Percentile(took, 100)
		t.Logf("%s: caught up after %v, at most %v", name, p50, limit)
		if limit > time.Second {
			t.Errorf("%s: caught up after %v, want under 1s", name, limit)
		}
	}
}

// Without the transport's gate, Raft backs off for up to ten seconds. This shows that the tests
// above can fail.
func TestHeal_SlowWithoutGate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var limit time.Duration
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		for range 6 {
			l := c.Leader(nil)
			victim := c.Others(l)[0]
			// Heartbeats pass, so the gate stays open, while appends fail and Raft backs off.
			r := c.Rules.Add(&grouptest.Rule{To: victim.Name, Kinds: []group.Message{rafttransport.Append}, Drop: true})
			time.Sleep(65 * time.Second)
			l.MustPropose(grouptest.Join("m"))
			c.Rules.Remove(r)
			begin := time.Now()
			c.Agree()
			limit = max(limit, time.Since(begin))
		}
	})
	if limit < 2*time.Second {
		t.Errorf("the slowest recovery took %v, want at least 2s of Raft's backoff", limit)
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
	return grouptest.WithConfig(func(c *group.Config) {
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

func TestSnapshot_SentAfterCompaction(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		behind := c.Others(l)[0]
		c.Isolate(behind, true)
		for i := range 300 {
			l.MustPropose(grouptest.Place(fmt.Sprint(i)))
		}
		time.Sleep(5 * time.Second)
		if first, _ := l.Disk.FirstIndex(); first < 200 {
			t.Fatalf("the log starts at %d, want it compacted to at least 200", first)
		}
		c.Isolate(behind, false)
		v := c.Agree()
		if _, pending := v.Count(); pending != 300 {
			t.Errorf("%d placements, want 300", pending)
		}
		behind.Kill()
		behind.Start()
		c.Agree()
	}, grouptest.WithConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
}

func TestGroup_StopsOnStalledDisk(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Disk.Stall(true)
		begin := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Join("m")))
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) || !errors.Is(err, context.DeadlineExceeded) {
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
		if took := time.Since(begin); took > group.LAN.Stall+time.Second {
			t.Errorf("the server stopped after %v, want within a second of %v", took, group.LAN.Stall)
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
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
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
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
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
		if _, err := l.Propose(grouptest.Place("1")); !errors.Is(err, group.ErrQueueFull) {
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
		var unknown *group.UnknownError
		if !errors.Is(err, context.DeadlineExceeded) || errors.As(err, &unknown) {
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
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
			t.Errorf("a proposal of an isolated leader: %v, want an UnknownError", err)
		}
		if _, err := l.Propose(grouptest.Place("2")); !errors.Is(err, group.ErrNotLeader) || errors.As(err, &unknown) {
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
		p, err := l.Group.Pulse(context.Background(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if p.Index < r.Index || p.Tenure != l.Group.Tenure() || time.Duration(p.T0) < before.Sub(grouptest.ClockStart) {
			t.Errorf("got leadership check %+v, want one of this tenure that covers index %d", p, r.Index)
		}
		// A delayed check shares the next batch, or causes its own if there is none.
		begin := time.Now()
		if _, err := l.Group.Pulse(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 500*time.Millisecond {
			t.Errorf("a delayed leadership check returned after %v, %v; want 500ms", time.Since(begin), err)
		}
		begin = time.Now()
		go func() {
			time.Sleep(100 * time.Millisecond)
			l.MustPropose(grouptest.Place("1"))
		}()
		if _, err := l.Group.Pulse(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 100*time.Millisecond {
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
			if p, err := l.Group.Pulse(t.Context(), 0); err != nil || p.Index < shown.Index {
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
	}, grouptest.WithConfig(func(c *group.Config) {
		c.Founders = c.Founders[:3]
		if c.Server == "s4" {
			c.Founders = nil
		}
	}))
}

func TestTransfer_IsFast(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		to := c.Others(l)[0]
		begin := time.Now()
		if err := l.Group.Transfer(context.Background(), to.Name, to.Progress); err != nil {
			t.Fatal(err)
		}
		for to.Group.Tenure() == nil {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(begin); took > 200*time.Millisecond {
			t.Errorf("the transfer took %v, want at most 200ms", took)
		}
		to.MustPropose(grouptest.Place("1"))
		c.Agree()
	})
}

// A transfer fails if its target dies as it is told to lead. Commands wait until Raft accepts them
// again, even if the transfer's caller has given up.
func TestTransfer_FailureKeepsTenure(t *testing.T) {
	for _, timeout := range []time.Duration{time.Minute, 100 * time.Millisecond} {
		var vanish func()
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			l := c.Leader(nil)
			l.MustPropose(grouptest.Join("m1"))
			to := c.Others(l)[0]
			vanish = func() { c.Isolate(to, true) }
			begin := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if err := l.Group.Transfer(ctx, to.Name, to.Progress); err == nil {
				t.Error("Transfer to a partitioned server succeeded, want an error")
			}
			l.MustPropose(grouptest.Place("1"))
			if took := time.Since(begin); took > c.Timing.Election {
				t.Errorf("the next command committed after %v, want at most %v", took, c.Timing.Election)
			}
			if terms := l.Tenures(); len(terms) != 1 {
				t.Errorf("got tenures in terms %v, want one", terms)
			}
		}, grouptest.WithConfig(func(c *group.Config) {
			inner := c.Intercept
			c.Intercept = func(to string, m group.Message, answered bool) error {
				if m == rafttransport.TimeoutNow && !answered {
					vanish()
				}
				return inner(to, m, answered)
			}
		}))
	}
}

// The second of two concurrent transfers finds the first in progress. The first fails, and the
// tenure continues.
func TestTransfer_ConcurrentKeepsTenure(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		to := c.Others(l)[0]
		c.Rules.Add(&grouptest.Rule{To: to.Name, Kinds: []group.Message{rafttransport.TimeoutNow}, Drop: true})
		var tasks sync.WaitGroup
		for range 2 {
			tasks.Go(func() {
				if err := l.Group.Transfer(t.Context(), to.Name, to.Progress); err == nil {
					t.Error("Transfer succeeded without a TimeoutNow, want an error")
				}
			})
		}
		for i := range 20 {
			l.MustPropose(grouptest.Place(fmt.Sprint(i)))
			time.Sleep(time.Millisecond)
		}
		tasks.Wait()
		l.MustPropose(grouptest.Place("x"))
		if terms := l.Tenures(); len(terms) != 1 {
			t.Errorf("got tenures in terms %v, want one", terms)
		}
	})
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
		go func(g *group.Group) { _ = g.TakeSnapshot() }(l.Group)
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

// S1: leadership that was lost and regained while LeaderCh was not read is a new tenure. The
// channel keeps only its newest value, which is true as before.
func TestTenure_LostAndRegainedUnnoticed(t *testing.T) {
	for _, proposes := range []bool{false, true} {
		var first atomic.Pointer[group.Tenure]
		var free chan struct{}
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			l := c.Leader(nil)
			defer func() {
				if free != nil {
					close(free)
				}
			}()
			old := l.Group.Tenure()
			c.Isolate(l, true)
			next := c.Leader(l)
			next.MustPropose(grouptest.Join("m1"))
			c.Isolate(l, false)
			c.Agree()
			if err := next.Group.Transfer(context.Background(), l.Name, l.Progress); err != nil {
				t.Fatal(err)
			}
			for name := ""; name != l.Name; name, _ = next.Group.Leader() {
				time.Sleep(time.Millisecond)
			}
			synctest.Wait()
			if l.Group.Tenure() != old || old.Context().Err() != nil {
				t.Fatal("setup: the server already noticed that it lost leadership")
			}
			if proposes {
				// A proposal in the old tenure detects its end and has no effect.
				if r, err := l.Propose(grouptest.Join("m2")); !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("Propose in the previous tenure = %+v, %v; want ErrNotLeader", r, err)
				}
				if p, err := l.Group.Pulse(context.Background(), 0); !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("leadership check in the previous tenure = %+v, %v; want ErrNotLeader", p, err)
				}
			}
			close(free)
			free = nil
			time.Sleep(time.Second)
			if old.Context().Err() == nil {
				t.Error("the previous tenure's context is not canceled")
			}
			now := l.Group.Tenure()
			if now == nil || now == old || now.Term <= old.Term || now.Start <= old.Start || l.FirstView().Roster.Find("m1") == nil {
				t.Fatalf("proposes = %t: got tenure %+v, want a later one than %+v that starts with m1", proposes, now, old)
			}
			if begun := l.Tenures(); !slices.Equal(begun, []uint64{old.Term, now.Term}) {
				t.Errorf("got tenures in terms %v, want %d and %d", begun, old.Term, now.Term)
			}
			if p, err := l.Group.Pulse(context.Background(), 0); err != nil || p.Tenure != now {
				t.Errorf("leadership check = %+v, %v; want one of the new tenure", p, err)
			}
			l.MustPropose(grouptest.Place("1"))
			if c.Agree().Roster.Find("m2") != nil {
				t.Error("a command of the previous tenure was applied")
			}
		}, grouptest.WithConfig(func(c *group.Config) {
			if free == nil {
				free = make(chan struct{})
			}
			inner, wait := c.OnTenure, free
			c.OnTenure = func(g *group.Group, t *group.Tenure, f *group.Feed) {
				inner(g, t, f)
				if first.CompareAndSwap(nil, t) {
					<-wait // blocks the leadership monitor
				}
			}
		}))
	}
}

// A tenure must not retain its initial view: it may last for months, by which time nearly all of
// the state has changed.
func TestTenure_ReleasesInitialView(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		first := weak.Make(l.FirstView())
		l.First = nil
		l.MustPropose(grouptest.Join("m1"))
		l.MustPropose(grouptest.Place("1"))
		runtime.GC()
		if v := first.Value(); v != nil {
			t.Errorf("the view of index %d is still reachable at index %d, want it collected", v.Index, l.Group.View().Index)
		}
	})
}

// An expiry that one tenure decided must not be proposed after the server has lost and regained
// leadership, because the member may have renewed its lease meanwhile.
func TestTenure_RejectsStaleProposal(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		inc := l.MustPropose(grouptest.Join("m1")).Incarnation
		old := l.Group.Tenure()
		for _, way := range [][2]*grouptest.Node{{l, c.Others(l)[0]}, {c.Others(l)[0], l}} {
			c.Agree()
			if err := way[0].Group.Transfer(t.Context(), way[1].Name, way[1].Progress); err != nil {
				t.Fatal(err)
			}
			c.Leader(way[0])
		}
		outcomes, err := l.Group.ProposeAll(slowDoneContext{old.Context()}, [][]byte{grouptest.Encode(t, &fsm.Expire{Incarnation: inc})})
		if err == nil {
			t.Errorf("ProposeAll with the previous tenure's context = %+v, want an error", outcomes)
		}
		if m := c.Agree().Incarnation(inc); !m.State.Alive() {
			t.Error("the previous tenure's expiry ended the member")
		}
	})
}

// The same holds for a configuration change: a server that was to be promoted may have been removed
// since.
func TestTenure_RejectsStalePromotion(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		old, others := l.Group.Tenure(), c.Others(l)
		gone, next := others[0], others[1]
		c.Agree()
		if err := l.Group.Transfer(t.Context(), next.Name, next.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(l)
		if err := next.Group.RemoveServer(t.Context(), gone.Name); err != nil {
			t.Fatal(err)
		}
		gone.Kill()
		c.Agree()
		if err := next.Group.Transfer(t.Context(), l.Name, l.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(next)
		if err := l.Group.Promote(old.Context(), gone.Name); err == nil {
			t.Error("Promote with the previous tenure's context succeeded, want an error")
		}
		if n := len(l.Group.Servers()); n != 2 {
			t.Errorf("%d servers, want 2", n)
		}
	})
}

// A failed transfer keeps the leader and the term, but may end the tenure. That tenure's entries
// must precede the next tenure, or never be appended.
func TestTenure_TwoInOneTerm(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		inc := l.MustPropose(grouptest.Join("m1")).Incarnation
		old := l.Group.Tenure()
		made, release := l.Group.HoldNext()
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = l.Propose(&fsm.Expire{Incarnation: inc})
		}()
		<-made
		l.Group.Refused()
		time.Sleep(100 * time.Millisecond)
		release()
		<-done
		l = c.Leader(nil)
		now := l.Group.Tenure()
		if now == old || now.Term != old.Term {
			t.Fatalf("setup: got tenure %+v, want a new one in the term of %+v", now, old)
		}
		if l.FirstView().Incarnation(inc).State.Alive() && !c.Agree().Incarnation(inc).State.Alive() {
			t.Error("the first tenure expired a member that was alive when the second began")
		}
	})
}

// slowDoneContext is a context whose Done method waits until all other goroutines are blocked.
type slowDoneContext struct{ context.Context }

func (h slowDoneContext) Done() <-chan struct{} {
	synctest.Wait()
	return h.Context.Done()
}

// startSnapshotTransfer makes the leader send a follower a snapshot, and returns both servers while the
// transfer is in progress.
func startSnapshotTransfer(t *testing.T, c *grouptest.Cluster) (l, victim *grouptest.Node) {
	t.Helper()
	l = c.Leader(nil)
	victim = c.Others(l)[0]
	c.Isolate(victim, true)
	for range 300 {
		c.Leader(victim).MustPropose(grouptest.Join("m"))
	}
	time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
	c.Net.Delay(grouptest.HostOf(c.Address[l.Name]), grouptest.HostOf(c.Address[victim.Name]), 100*time.Millisecond)
	before := c.Rules.Snapshots.Load()
	c.Isolate(victim, false)
	for range 5000 {
		if c.Rules.Snapshots.Load() > before {
			time.Sleep(350 * time.Millisecond) // the handshake is done and some data has arrived
			return l, victim
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("no snapshot transfer started within 5s")
	return nil, nil
}

// shortLogs keeps logs short, so that a follower that was away needs a snapshot.
var shortLogs = grouptest.WithConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 })

// The follower's main goroutine reads the snapshot, and the leader's replication goroutine writes
// it. Neither may wait for TCP retransmissions once the network has healed. An outage of 4.1 s
// delays the first heartbeat the most.
func TestHeal_DuringSnapshotTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(20_000)
		for _, outage := range []time.Duration{200 * time.Millisecond, 450 * time.Millisecond, 700 * time.Millisecond, 1300 * time.Millisecond, 4100 * time.Millisecond, 30 * time.Second} {
			var took []time.Duration
			for range longtest.Rounds(6, 2) {
				l, victim := startSnapshotTransfer(t, c)
				c.Isolate(victim, true)
				c.Net.Delay(grouptest.HostOf(c.Address[l.Name]), grouptest.HostOf(c.Address[victim.Name]), 0)
				time.Sleep(outage)
				c.Isolate(victim, false)
				begin := time.Now()
				c.Agree()
				took = append(took, time.Since(begin))
			}
			t.Logf("outage %v: caught up after %v", outage, took)
			if limit := grouptest.Percentile(took, 100); limit > time.Second {
				t.Errorf("outage %v: caught up after %v, want under 1s", outage, limit)
			}
		}
	}, shortLogs)
}

// A follower that is receiving a snapshot from a dead leader is needed for the next election.
func TestFailover_DuringSnapshotTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var took []time.Duration
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(20_000)
		for range longtest.Rounds(8, 3) {
			l, victim := startSnapshotTransfer(t, c)
			c.Isolate(l, true)
			begin := time.Now()
			c.Leader(l).MustPropose(grouptest.Join("m"))
			took = append(took, time.Since(begin))
			c.Net.Delay(grouptest.HostOf(c.Address[l.Name]), grouptest.HostOf(c.Address[victim.Name]), 0)
			c.Isolate(l, false)
			c.Agree()
		}
	}, shortLogs)
	t.Logf("failover: %v", took)
	if limit := grouptest.Percentile(took, 100); limit > 3*time.Second {
		t.Errorf("the failover took %v, want under 3s", limit)
	}
}

// A candidate that receives the start of a snapshot is also needed for the next election.
// hashicorp/raft would consider the sender the leader forever, and grants no vote while it knows a
// leader.
func TestFailover_CandidateGetsSnapshot(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: victim.Name, Kinds: []group.Message{rafttransport.Heartbeat, rafttransport.Append}, Drop: true})
		l.MustPropose(grouptest.Join("m1"))
		time.Sleep(2 * c.Timing.Election) // only the other two have learned of it
		// Send only the start of a snapshot, like a leader whose machine then dies.
		var config raft.Configuration
		for _, n := range c.Nodes {
			config.Servers = append(config.Servers, raft.Server{ID: raft.ServerID(n.Name), Address: raft.ServerAddress(n.Name)})
		}
		term := l.Group.Tenure().Term
		req := &raft.InstallSnapshotRequest{
			RPCHeader: l.Header(), SnapshotVersion: 1, Term: term, LastLogIndex: 1 << 40, LastLogTerm: term, Size: 1 << 20,
			Configuration: raft.EncodeConfiguration(config), ConfigurationIndex: 1,
		}
		raw := l.Group.Transport().NetworkTransport
		if err := raw.InstallSnapshot(raft.ServerID(victim.Name), raft.ServerAddress(victim.Name), req, &raft.InstallSnapshotResponse{}, strings.NewReader("prefix")); err == nil {
			t.Fatal("setup: a truncated snapshot was accepted")
		}
		c.Isolate(l, true)
		begin := time.Now()
		c.Leader(l).MustPropose(grouptest.Join("m2"))
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("the failover took %v, want at most 5s", took)
		}
	})
}

// A transfer that makes progress is not aborted, however slow it is: heartbeats fail throughout,
// and Raft's default deadline would have passed long ago.
func TestSnapshot_SlowTransferIsNotAborted(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(40_000)
		l, victim := startSnapshotTransfer(t, c)
		before := c.Rules.Snapshots.Load()
		c.Net.Delay(grouptest.HostOf(c.Address[l.Name]), grouptest.HostOf(c.Address[victim.Name]), 400*time.Millisecond)
		begin := time.Now()
		c.Agree()
		if took := time.Since(begin); took < c.Timing.Transport+time.Second {
			t.Errorf("setup: the transfer took %v, want longer than the transport's timeout", took)
		}
		if n := c.Rules.Snapshots.Load() - before; n != 0 {
			t.Errorf("the snapshot was resent %d times, want 0", n)
		}
	}, shortLogs)
}

// bottleneck limits the bandwidth to one server from all others, across all connections. Excess
// data is queued.
type bottleneck struct {
	mu   sync.Mutex
	to   string
	rate int
	free time.Time // when the link is free again

	carried int // bytes carried since it was narrowed
}

func (b *bottleneck) narrow(to string, rate int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.to, b.rate, b.carried = to, rate, 0
}

// late returns the delay of a write, for raftnodetest.Network.
func (b *bottleneck) late(_, to string, bytes int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if to != b.to {
		return 0
	}
	now := time.Now()
	if b.free.Before(now) {
		b.free = now
	}
	b.carried += bytes
	b.free = b.free.Add(time.Duration(bytes) * time.Second / time.Duration(b.rate))
	return b.free.Sub(now)
}

// A follower catches up even if its backlog exceeds what its link carries within an RPC or
// heartbeat timeout.
func TestHeal_SlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	least := 0 // bytes sent over a fast link
	for _, rate := range []int{4 << 20, 320 << 10, 64 << 10} {
		var b bottleneck
		grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
			victim := c.Others(c.Leader(nil))[0]
			c.Isolate(victim, true)
			c.Leader(victim).Fill(40_000)
			b.narrow(grouptest.HostOf(c.Address[victim.Name]), rate)
			begin := time.Now()
			c.Isolate(victim, false)
			c.Agree()
			took := time.Since(begin)
			b.mu.Lock()
			defer b.mu.Unlock()
			t.Logf("%d KiB/s: caught up after %v, %d KiB", rate>>10, took, b.carried>>10)
			if least == 0 {
				least = b.carried
			}
			if b.carried > 2*least {
				t.Errorf("%d KiB/s: %d KiB were sent, want at most twice the %d of a fast link", rate>>10, b.carried>>10, least>>10)
			}
		}, func(c *grouptest.Cluster) { c.Net.Late = b.late })
	}
}

// deadEnds is a stream layer whose connections die silently when a snapshot is sent on them.
type deadEnds struct {
	raft.StreamLayer
	left *atomic.Int64 // how many more connections will die
}

func (d deadEnds) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := d.StreamLayer.Dial(address, timeout)
	return &deadEnd{Conn: conn, left: d.left}, err
}

type deadEnd struct {
	net.Conn
	left *atomic.Int64
	dead bool
}

// Write discards everything from the start of a snapshot on, if this connection is to die.
func (d *deadEnd) Write(b []byte) (int, error) {
	const installSnapshot = 2 // the RPC type in hashicorp/raft's net_transport.go
	d.dead = d.dead || len(b) > 1 && b[0] == installSnapshot && d.left.Add(-1) >= 0
	if d.dead {
		return len(b), nil
	}
	return d.Conn.Write(b)
}

// A snapshot is resent if its connection is dead while heartbeats succeed on another.
func TestSnapshot_ResentOnDeadConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var left atomic.Int64
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(20_000)
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		c.Isolate(victim, true)
		for range 300 {
			c.Leader(victim).MustPropose(grouptest.Join("m"))
		}
		time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
		left.Store(1)
		before, begin := c.Rules.Snapshots.Load(), time.Now()
		c.Isolate(victim, false)
		c.Agree()
		if took := time.Since(begin); took > c.Timing.Transport+2*time.Second {
			t.Errorf("caught up after %v, want within 2s of the transport's timeout", took)
		}
		if n := c.Rules.Snapshots.Load() - before; left.Load() >= 1 || n < 2 {
			t.Errorf("%d snapshots were sent, want one on the dead connection and at least one more", n)
		}
	}, grouptest.WithConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.Stream = deadEnds{c.Stream, &left}
	}))
}

// The leader immediately stops sending a snapshot to a partitioned peer that was removed.
func TestSnapshot_AbortedForRemovedPeer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(40_000)
		l, victim := startSnapshotTransfer(t, c)
		c.Isolate(victim, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.Group.RemoveServer(ctx, victim.Name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		before := c.Rules.SentTo(victim.Name)
		time.Sleep(10 * time.Second)
		if n := c.Rules.SentTo(victim.Name) - before; n > 0 {
			t.Errorf("%d messages were sent to the removed server, want 0", n)
		}
	}, shortLogs)
}

// An abandoned snapshot still arrives once TCP retransmits it. By then the follower has newer
// entries, and a majority may depend on its copy of them.
func TestSnapshot_LateArrivalIsIgnored(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Fill(4000)
		healed := c.Others(l)[0]
		third := c.Others(l, healed)[0]
		c.Isolate(healed, true)
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		for c.Rules.Snapshots.Load() == 0 { // the log is compacted, and a snapshot is sent into the partition
			time.Sleep(time.Millisecond)
		}
		// TCP retransmitted after 0.2, 0.6, 1.4 and 3.0 s, and will again at 6.2 s
		time.Sleep(3300 * time.Millisecond)
		c.Isolate(healed, false)
		c.Agree()

		c.Isolate(third, true)
		r := l.MustPropose(grouptest.Place("acknowledged")) // by the leader and the healed follower
		c.Await(healed, r.Index)
		time.Sleep(3 * time.Second)
		last, _ := healed.Disk.LastIndex()
		if at := healed.Group.View().Index; at < r.Index || last < r.Index {
			t.Errorf("the follower went back from %d to %d, and its log ends at %d", r.Index, at, last)
		}
		if stopped, reopen := healed.Stops(); len(stopped)+len(reopen) > 0 {
			t.Errorf("got Stop for %v and Reopen for %v, want neither", stopped, reopen)
		}
		c.Isolate(third, false)
		c.Isolate(l, true)
		next := c.Leader(l)
		if e, _ := next.Group.View().Lookup(placement.Identity{Kind: "cart", Key: "acknowledged"}); e.Phase == placement.Absent {
			t.Errorf("%s leads, and an acknowledged placement is lost", next.Name)
		}
	}, grouptest.WithConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
}

// A server installs a snapshot, becomes the leader, and appends an entry that no other server gets.
// The next leader has a different entry at that index, and must find that the logs match at the
// snapshot.
func TestSnapshot_ConflictAtNextIndex(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		healed := c.Others(l)[0]
		c.Isolate(healed, true)
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		third := c.Others(l, healed)[0]
		c.Await(third, l.Group.View().Index)
		for _, n := range []*grouptest.Node{l, third} {
			if err := n.Group.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.Isolate(healed, false)
		c.Agree()
		if last, _ := healed.Disk.LastIndex(); last != 0 {
			t.Fatalf("setup: the log ends at %d, want it empty after the snapshot", last)
		}

		alone := c.Rules.Add(&grouptest.Rule{From: healed.Name, Kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
		if err := third.TimeoutNow(healed.Name); err != nil {
			t.Fatal(err)
		}
		for last := uint64(0); last == 0; last, _ = healed.Disk.LastIndex() {
			time.Sleep(time.Millisecond)
		}
		_, term := healed.Group.Leader()
		before := c.Rules.Snapshots.Load()
		next := c.Leader(healed)
		for next.Group.Tenure() == nil || next.Group.Tenure().Term <= term {
			time.Sleep(time.Millisecond)
			next = c.Leader(healed)
		}
		c.Rules.Remove(alone)
		begin := time.Now()
		next.MustPropose(grouptest.Join("m"))
		c.Agree()
		if took, n := time.Since(begin), c.Rules.Snapshots.Load()-before; took > time.Second || n > 0 {
			t.Errorf("catching up took %v and %d snapshots, want at most 1s and 0", took, n)
		}
		if _, reopen := healed.Stops(); len(reopen) > 0 {
			t.Errorf("got Reopen for %v, want none", reopen)
		}
	}, grouptest.WithConfig(func(c *group.Config) { c.TrailingLogs = 1 }))
}

// A server of an older version receives a snapshot that it cannot restore. Until it stops, it
// accepts no later entries.
func TestSnapshot_UnrestorableBlocksAppends(t *testing.T) {
	const later = fsm.FeatureLevel + 1
	var old string
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		c.Isolate(victim, true)
		old = victim.Name
		l.MustPropose(&fsm.RegisterServer{Server: snapshot.Server{Name: l.Name, Incarnation: l.Name, FeatureLevel: later}})
		if r := l.MustPropose(&fsm.SetFeatureLevel{Level: later}); r.Verdict != placement.Done {
			t.Fatalf("SetFeatureLevel: got %v, want Done", r.Verdict)
		}
		victim.Kill()
		victim.Start()
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
		c.Isolate(victim, false)
		for range 100 {
			l.MustPropose(grouptest.Join("m"))
			time.Sleep(10 * time.Millisecond)
		}
		if stopped, _ := victim.Stops(); len(stopped) == 0 || !errors.Is(stopped[0], fsm.ErrFeatureLevel) {
			t.Errorf("stopped by %v, want ErrFeatureLevel", stopped)
		}
		first, _ := l.Disk.FirstIndex() // it may have received the next entry before the compaction
		if last, _ := victim.Disk.LastIndex(); last >= first {
			t.Errorf("the follower's log ends at %d, want before the leader's first index %d", last, first)
		}
	}, grouptest.WithConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.FeatureLevel = later
		if c.Server == old {
			c.FeatureLevel = fsm.FeatureLevel
		}
	}))
}

// Pooled connections to a peer break when it restarts. They must not each cost an election.
func TestVote_RetriedAfterPeerRestart(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		candidate, peer := c.Others(l)[0], c.Others(l)[1]
		preVote := func() error {
			req := &raft.RequestPreVoteRequest{RPCHeader: candidate.Header()}
			return candidate.Group.Transport().RequestPreVote(raft.ServerID(peer.Name), raft.ServerAddress(peer.Name), req, &raft.RequestPreVoteResponse{})
		}
		answers := make(chan error)
		for range 10 {
			go func() { answers <- preVote() }()
		}
		for range 10 {
			if err := <-answers; err != nil {
				t.Fatal(err)
			}
		}
		peer.Kill()
		peer.Start()
		c.Agree()
		if err := preVote(); err != nil {
			t.Error(err)
		}
	})
}
