package group_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sort"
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
	"github.com/berth/berth/raftnode/internal/rafttransport"
	"github.com/berth/berth/raftnode/internal/storage"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// bubble runs a test with a cluster in virtual time. The bubble can end only if Close leaks no
// goroutine and no future.
func bubble(t *testing.T, n int, f func(*testing.T, *cluster), options ...option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n, options...)
		defer c.close()
		f(t, c)
	})
}

func TestGroup_ThreeServers_Agree(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		for i := range 200 {
			if r := l.mustPropose(place(fmt.Sprint(i))); r.Verdict != placement.Done {
				t.Fatalf("place %d: %v", i, r.Verdict)
			}
		}
		if v := c.agree(); v.Term != l.group.Tenure().Term {
			t.Errorf("the view has term %d, the tenure %d", v.Term, l.group.Tenure().Term)
		}
		for _, n := range c.others(l) {
			if _, err := n.propose(place("x")); !errors.Is(err, group.ErrNotLeader) {
				t.Errorf("%s: propose: %v, want ErrNotLeader", n.name, err)
			}
			if _, err := n.group.CheckLeadership(context.Background(), 0); !errors.Is(err, group.ErrNotLeader) {
				t.Errorf("%s: pulse: %v, want ErrNotLeader", n.name, err)
			}
			if leader, _ := n.group.Leader(); leader != l.name {
				t.Errorf("%s takes %q for the leader", n.name, leader)
			}
		}
	})
}

// failover takes out the leader and returns how long it takes until another one commits.
func failover(t *testing.T, c *cluster, how func(*node)) time.Duration {
	t.Helper()
	l := c.leader(nil)
	time.Sleep(time.Duration(len(c.nodes)) * 777 * time.Millisecond)
	begin := time.Now()
	how(l)
	next := c.leader(l)
	next.mustPropose(join("m"))
	return time.Since(begin)
}

func percentile(d []time.Duration, p int) time.Duration {
	sort.Slice(d, func(i, j int) bool { return d[i] < d[j] })
	return d[(len(d)-1)*p/100]
}

func TestGroup_Failover_LAN(t *testing.T) {
	for name, how := range map[string]func(*cluster) func(*node){
		"isolated": func(c *cluster) func(*node) { return func(n *node) { c.isolate(n, true) } },
		"killed":   func(*cluster) func(*node) { return func(n *node) { n.kill() } },
	} {
		var took []time.Duration
		bubble(t, 3, func(t *testing.T, c *cluster) {
			for range longtest.Rounds(100, 10) {
				l := c.leader(nil)
				took = append(took, failover(t, c, how(c)))
				if l.group == nil {
					l.start()
				}
				c.isolate(l, false)
				c.agree()
			}
		})
		p50, p90, limit := percentile(took, 50), percentile(took, 90), took[len(took)-1]
		t.Logf("%s: failover p50 %v, p90 %v, max %v", name, p50, p90, limit)
		judged := p90
		if !longtest.Full() {
			judged = p50 // ten samples are too few for a p90
		}
		if judged > 1500*time.Millisecond {
			t.Errorf("%s: %v, want under 1.5s", name, judged)
		}
	}
}

// A partitioned server, including a previous leader, catches up within a second of healing, however
// long the outage was.
func TestGroup_Heal_CaughtUpWithinASecond(t *testing.T) {
	rounds := map[time.Duration]int{time.Second: 8, 5 * time.Second: 8, 30 * time.Second: 6, 240 * time.Second: 3, 15 * time.Minute: 1}
	if !longtest.Full() {
		rounds = map[time.Duration]int{time.Second: 3, 5 * time.Second: 3, 30 * time.Second: 2} // longer outages exercise nothing new
	}
	for outage, rounds := range rounds {
		for _, leader := range []bool{false, true} {
			var took []time.Duration
			bubble(t, 3, func(t *testing.T, c *cluster) {
				for range rounds {
					l := c.leader(nil)
					victim := l
					if !leader {
						victim = c.others(l)[0]
					}
					c.isolate(victim, true)
					time.Sleep(outage / 2)
					c.leader(victim).mustPropose(join("m"))
					time.Sleep(outage / 2)
					c.isolate(victim, false)
					begin := time.Now()
					c.agree()
					took = append(took, time.Since(begin))
				}
			})
			if limit := percentile(took, 100); limit > time.Second {
				t.Errorf("outage %v, leader %t: caught up after %v, want under 1s", outage, leader, limit)
			}
		}
	}
}

// The same holds after a one-way partition, after the log was compacted, and after a restart.
func TestGroup_Heal_AnyOutage_CaughtUpWithinASecond(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	oneWay := func(from, to func(c *cluster, victim *node) []*node) func(*cluster, *node, bool) {
		return func(c *cluster, victim *node, cut bool) {
			for _, a := range from(c, victim) {
				for _, b := range to(c, victim) {
					c.net.Cut(hostOf(c.address[a.name]), hostOf(c.address[b.name]), cut)
				}
			}
		}
	}
	itself := func(_ *cluster, victim *node) []*node { return []*node{victim} }
	others := func(c *cluster, victim *node) []*node { return c.others(victim) }
	for name, tt := range map[string]struct {
		cut    func(c *cluster, victim *node, cut bool)
		writes int
	}{
		"hears nothing":   {oneWay(others, itself), 1},
		"is not heard":    {oneWay(itself, others), 1},
		"needs much":      {func(c *cluster, victim *node, cut bool) { c.isolate(victim, cut) }, 90},
		"needs the state": {func(c *cluster, victim *node, cut bool) { c.isolate(victim, cut) }, 300},
		"does not run": {func(_ *cluster, victim *node, cut bool) {
			if cut {
				victim.kill()
			} else {
				victim.start()
			}
		}, 1},
	} {
		var took []time.Duration
		bubble(t, 3, func(t *testing.T, c *cluster) {
			for round := range longtest.Rounds(8, 4) {
				victim := c.others(c.leader(nil))[0]
				tt.cut(c, victim, true)
				time.Sleep(time.Duration(700+round*1370) * time.Millisecond)
				for range tt.writes {
					c.leader(victim).mustPropose(join("m"))
				}
				time.Sleep(2500 * time.Millisecond)
				tt.cut(c, victim, false)
				begin := time.Now()
				c.agree()
				took = append(took, time.Since(begin))
			}
		}, withConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
		p50, limit := percentile(took, 50), percentile(took, 100)
		t.Logf("%s: caught up after %v, at most %v", name, p50, limit)
		if limit > time.Second {
			t.Errorf("%s: caught up after %v, want under 1s", name, limit)
		}
	}
}

// Without the transport's gate, Raft backs off for up to ten seconds. This shows that the tests
// above can fail.
func TestGroup_Heal_WithoutTheGate_IsSlow(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var limit time.Duration
	bubble(t, 3, func(t *testing.T, c *cluster) {
		for range 6 {
			l := c.leader(nil)
			victim := c.others(l)[0]
			// Heartbeats pass, so the gate stays open, while appends fail and Raft backs off.
			r := c.rules.add(&rule{to: victim.name, kinds: []group.Message{rafttransport.Append}, drop: true})
			time.Sleep(65 * time.Second)
			l.mustPropose(join("m"))
			c.rules.remove(r)
			begin := time.Now()
			c.agree()
			limit = max(limit, time.Since(begin))
		}
	})
	if limit < 2*time.Second {
		t.Errorf("the slowest took %v: the library's backoff is not what the gate is for", limit)
	}
}

func TestGroup_Restart_KeepsEverything(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		for i := range 50 {
			l.mustPropose(place(fmt.Sprint(i)))
		}
		for _, n := range c.nodes {
			n.kill()
		}
		for _, n := range c.nodes {
			n.start()
		}
		c.leader(nil)
		v := c.agree()
		if _, pending := v.Count(); pending != 50 {
			t.Errorf("%d placements are there after the restart, want 50", pending)
		}
	})
}

// hashicorp/raft writes term 1 before the initial configuration. A server that was killed in
// between has only the term.
func TestGroup_KilledWhileItWasFormed_IsFormed(t *testing.T) {
	for _, n := range []int{1, 3} {
		bubble(t, n, func(t *testing.T, c *cluster) {
			c.leader(nil).mustPropose(join("m1"))
			c.agree()
		}, withTerm(t, 1))
	}
}

// A server with a later term and nothing else has lost its data. It must not bootstrap again.
func TestGroup_LaterTermAndNothingElse_IsNotFormedAgain(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		time.Sleep(time.Minute)
		if c.nodes[0].group.Tenure() != nil {
			t.Error("it leads")
		}
	}, withTerm(t, 2))
}

// withTerm starts each server's disk with the given term.
func withTerm(t *testing.T, term uint64) option {
	return withConfig(func(c *group.Config) {
		if err := c.Stores.Vote.SetUint64([]byte("CurrentTerm"), term); err != nil {
			t.Fatal(err)
		}
	})
}

// Addresses are not part of Raft's configuration, so all servers may change theirs together.
func TestGroup_RestartWithOtherAddresses_FormsAgain(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).mustPropose(join("m1"))
		for _, n := range c.nodes {
			n.kill()
		}
		for i, n := range c.nodes {
			c.address[n.name] = fmt.Sprintf("elsewhere%d:9999", (i+1)%3)
		}
		for _, n := range c.nodes {
			n.start()
		}
		r := c.leader(nil).mustPropose(place("1"))
		if r.Verdict != placement.Done {
			t.Errorf("place: %v", r.Verdict)
		}
		c.agree()
	})
}

func TestGroup_SnapshotAndCompaction_FollowerIsSentTheSnapshot(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		behind := c.others(l)[0]
		c.isolate(behind, true)
		for i := range 300 {
			l.mustPropose(place(fmt.Sprint(i)))
		}
		time.Sleep(5 * time.Second)
		if first, _ := l.disk.FirstIndex(); first < 200 {
			t.Fatalf("the log still begins at %d: nothing was compacted", first)
		}
		c.isolate(behind, false)
		v := c.agree()
		if _, pending := v.Count(); pending != 300 {
			t.Errorf("%d placements, want 300", pending)
		}
		behind.kill()
		behind.start()
		c.agree()
	}, withConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
}

func TestGroup_StalledDisk_EndsTheServer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.disk.Stall(true)
		begin := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := l.group.Propose(ctx, encode(t, join("m")))
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("proposal into a stalled disk: %v, want an UnknownError of the deadline", err)
		}
		for {
			if stopped, _ := l.stops(); len(stopped) > 0 {
				if !errors.Is(stopped[0], storage.ErrStalled) {
					t.Errorf("stopped by %v", stopped[0])
				}
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(begin); took > group.LAN.Stall+time.Second {
			t.Errorf("the server was stopped after %v", took)
		}
		// Its process would have exited by now. The others continue.
		c.net.Reset(l.name)
		c.isolate(l, true)
		c.leader(l).mustPropose(join("m"))
		l.disk.Stall(false)
	})
}

func TestGroup_FailingDisk_EndsTheServer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.disk.Fail(1)
		_, err := l.propose(join("m"))
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
			t.Errorf("proposal into a failing disk: %v, want an UnknownError", err)
		}
		if stopped, _ := l.stops(); len(stopped) != 1 || !errors.Is(stopped[0], raftnodetest.ErrDisk) {
			t.Errorf("stopped by %v, want the disk's error once", stopped)
		}
	})
}

func TestGroup_BrokenEntry_EndsTheServer(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		_, err := l.group.Propose(context.Background(), []byte{0xff})
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
			t.Errorf("a command that cannot be decoded: %v", err)
		}
		if stopped, _ := l.stops(); len(stopped) != 1 {
			t.Errorf("stopped by %v, want once", stopped)
		}
	})
}

// A nearly full queue accepts a large call as readily as a small one, because the driver proposes
// thousands of expiries in one call.
func TestGroup_FullQueue_Refuses(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		l.disk.Slow(100 * time.Millisecond)
		full := slices.Repeat([][]byte{encode(t, place("1"))}, snapshot.ResultsMax*3/8)
		done := make(chan error)
		for range 2 { // some of the first call's commands are in flight by then, which leaves a little room
			go func() {
				_, err := l.group.ProposeAll(context.Background(), full)
				done <- err
			}()
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := l.propose(place("1")); !errors.Is(err, group.ErrQueueFull) {
			t.Errorf("when it is full: %v, want ErrQueueFull", err)
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Errorf("when there is room: %v", err)
			}
		}
		l.disk.Slow(0)
		l.mustPropose(place("2"))
	})
}

func TestGroup_CancelledBeforeItWasProposed_IsRefused(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.disk.Slow(200 * time.Millisecond)
		// Two batches are in flight, so the third has to wait.
		results := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := l.propose(join("m"))
				results <- err
			}()
			time.Sleep(time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		before := l.group.View().Index
		_, err := l.group.Propose(ctx, encode(t, join("late")))
		var unknown *group.UnknownError
		if !errors.Is(err, context.DeadlineExceeded) || errors.As(err, &unknown) {
			t.Errorf("a command that waited: %v, want the deadline alone", err)
		}
		for range 2 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		time.Sleep(2 * time.Second)
		if v := c.agree(); v.Roster.Find("late") != nil || v.Index == before {
			t.Error("a refused command was carried out")
		}
	})
}

func TestGroup_DeposedLeader_OutcomesAreUnknownOrRefused(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		c.isolate(l, true)
		_, err := l.propose(place("1"))
		var unknown *group.UnknownError
		if !errors.As(err, &unknown) {
			t.Errorf("a proposal of an isolated leader: %v, want an UnknownError", err)
		}
		if _, err := l.propose(place("2")); !errors.Is(err, group.ErrNotLeader) || errors.As(err, &unknown) {
			t.Errorf("after it stepped down: %v, want ErrNotLeader", err)
		}
		c.leader(l)
	})
}

func TestGroup_Pulse_CoversWhatWasAcknowledged(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		r := l.mustPropose(join("m1"))
		before := time.Now()
		p, err := l.group.CheckLeadership(context.Background(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if p.Index < r.Index || p.Tenure != l.group.Tenure() || time.Duration(p.T0) < before.Sub(epoch) {
			t.Errorf("pulse %+v after a command at %d", p, r.Index)
		}
		// A pulse with a delay shares the next batch, or causes its own if there is none.
		begin := time.Now()
		if _, err := l.group.CheckLeadership(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 500*time.Millisecond {
			t.Errorf("a patient pulse came after %v, %v", time.Since(begin), err)
		}
		begin = time.Now()
		go func() {
			time.Sleep(100 * time.Millisecond)
			l.mustPropose(place("1"))
		}()
		if _, err := l.group.CheckLeadership(context.Background(), 500*time.Millisecond); err != nil || time.Since(begin) != 100*time.Millisecond {
			t.Errorf("a patient pulse came after %v with a command at 100ms, %v", time.Since(begin), err)
		}
	})
}

// A follower may publish an entry before the leader has applied it. A client that read it there
// must not get an older state from another server.
func TestGroup_Pulse_CoversWhatFollowersShow(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		at, busy := c.agree().Index, make(chan struct{})
		goOn := sync.OnceFunc(func() { close(busy) })
		var tasks sync.WaitGroup
		defer tasks.Wait()
		defer goOn()
		tasks.Go(func() { // keep the leader from applying later entries
			_, _ = l.group.Await(t.Context(), func(v *snapshot.View) bool {
				if v.Index > at {
					<-busy
				}
				return v.Index > at
			})
		})
		synctest.Wait()
		l.group.ApplyRaw(fsm.AppendEntry(nil, fsm.Batch{Term: l.group.Tenure().Term}, nil))
		for l.group.View().Index == at {
			time.Sleep(time.Millisecond)
		}
		tasks.Go(func() { l.mustPropose(place("1")) })
		f := c.others(l)[0]
		shown, err := f.group.Await(t.Context(), func(v *snapshot.View) bool {
			e, _ := v.Lookup(placement.Identity{Kind: "cart", Key: "1"})
			return e.Phase != placement.Absent
		})
		if err != nil || l.group.View().Index >= shown.Index {
			t.Fatalf("the follower is at %d, the leader at %d, %v: nothing is shown", shown.Index, l.group.View().Index, err)
		}
		tasks.Go(func() {
			if p, err := l.group.CheckLeadership(t.Context(), 0); err != nil || p.Index < shown.Index {
				t.Errorf("a read that begins now is answered from index %d on, %v; a follower has shown %d", p.Index, err, shown.Index)
			}
		})
		synctest.Wait()
		goOn()
	})
}

// One entry from a leader whose wall clock was a minute ahead does not extend blocks by much, in
// this tenure or the next. The replicated clock eventually matches the wall clock again.
func TestGroup_TimeOfDayWasAhead_BlocksEndAllTheSame(t *testing.T) {
	for _, nextTenure := range []bool{false, true} {
		bubble(t, 1, func(t *testing.T, c *cluster) {
			l := c.leader(nil)
			ahead := uint64(time.Now().Add(time.Minute).UnixMilli())
			l.group.ApplyRaw(fsm.AppendEntry(nil, fsm.Batch{Term: l.group.Tenure().Term, Time: ahead}, nil))
			l.mustPropose(place("1"))
			if nextTenure {
				l.kill()
				l.start()
				l = c.leader(nil)
			}
			if at := l.group.View().Time; at < ahead {
				t.Fatalf("the replicated clock is at %d, want %d at least", at, ahead)
			}
			m1 := snapshot.Subject{Member: "m1"}
			l.mustPropose(&fsm.Block{Subject: m1, Lasts: 1000})
			for range 2100 { // many entries must not slow the clock down
				time.Sleep(time.Millisecond)
				l.mustPropose(place("1"))
			}
			if b, blocked := l.group.View().Block(m1); blocked {
				t.Errorf("next tenure: %t: a block of one second is there after two: %+v at %d", nextTenure, b, l.group.View().Time)
			}
			time.Sleep(3 * time.Minute)
			l.mustPropose(place("1"))
			if at, now := l.group.View().Time, uint64(time.Now().UnixMilli()); at > now || at+1000 < now {
				t.Errorf("next tenure: %t: three minutes later the replicated clock is at %d, the time of day is %d", nextTenure, at, now)
			}
		})
	}
}

func TestGroup_NonVoter_CatchesUpAndIsPromoted(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		late := c.nodes[3]
		for i := range 20 {
			l.mustPropose(place(fmt.Sprint(i)))
		}
		ctx := context.Background()
		if err := l.group.AddServer(ctx, late.name); err != nil {
			t.Fatal(err)
		}
		c.agree()
		if err := l.group.Promote(ctx, late.name); err != nil {
			t.Fatal(err)
		}
		voters := 0
		for _, s := range l.group.Servers() {
			if s.Voter {
				voters++
			}
		}
		if voters != 4 {
			t.Errorf("%d voters, want 4", voters)
		}
		out := c.others(l, late)[0]
		if err := l.group.RemoveServer(ctx, out.name); err != nil {
			t.Fatal(err)
		}
		out.kill()
		l.mustPropose(place("after"))
		c.agree()
	}, withConfig(func(c *group.Config) {
		if c.BootstrapServers = c.BootstrapServers[:3]; c.Server == "s4" {
			c.BootstrapServers = nil
		}
	}))
}

func TestGroup_Transfer_HandsOverWithoutSilence(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		to := c.others(l)[0]
		begin := time.Now()
		if err := l.group.Transfer(context.Background(), to.name, to.progress); err != nil {
			t.Fatal(err)
		}
		for to.group.Tenure() == nil {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(begin); took > 200*time.Millisecond {
			t.Errorf("the transfer took %v", took)
		}
		to.mustPropose(place("1"))
		c.agree()
	})
}

// A transfer fails if its target dies as it is told to lead. Commands wait until Raft accepts them
// again, even if the transfer's caller has given up.
func TestGroup_TransferFails_TenureGoesOn(t *testing.T) {
	for _, patience := range []time.Duration{time.Minute, 100 * time.Millisecond} {
		var vanish func()
		bubble(t, 3, func(t *testing.T, c *cluster) {
			l := c.leader(nil)
			l.mustPropose(join("m1"))
			to := c.others(l)[0]
			vanish = func() { c.isolate(to, true) }
			begin := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if err := l.group.Transfer(ctx, to.name, to.progress); err == nil {
				t.Error("the leadership went to a server that is cut off")
			}
			l.mustPropose(place("1"))
			if took := time.Since(begin); took > c.timing.Election {
				t.Errorf("the next command was taken after %v", took)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if len(l.tenures) != 1 {
				t.Errorf("the leader had tenures in the terms %v", l.tenures)
			}
		}, withConfig(func(c *group.Config) {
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
func TestGroup_TwoTransfersAtOnce_TenureGoesOn(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m1"))
		to := c.others(l)[0]
		c.rules.add(&rule{to: to.name, kinds: []group.Message{rafttransport.TimeoutNow}, drop: true})
		var tasks sync.WaitGroup
		for range 2 {
			tasks.Go(func() {
				if err := l.group.Transfer(t.Context(), to.name, to.progress); err == nil {
					t.Error("the leadership went to a server that does not hear of it")
				}
			})
		}
		for i := range 20 {
			l.mustPropose(place(fmt.Sprint(i)))
			time.Sleep(time.Millisecond)
		}
		tasks.Wait()
		l.mustPropose(place("x"))
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.tenures) != 1 {
			t.Errorf("the leader had tenures in the terms %v", l.tenures)
		}
	})
}

func TestGroup_Closed_TenureIsOver(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		g := l.group
		l.close()
		if tenure := g.Tenure(); tenure != nil {
			t.Errorf("after Close it has the tenure of term %d", tenure.Term)
		}
	})
}

// Writing a large snapshot is slow. Close does not wait for it to finish.
func TestGroup_ClosedWhileItWritesASnapshot_EndsInTime(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.mustPropose(join("m"))
		go func(g *group.Group) { _ = g.TakeSnapshot() }(l.group)
		time.Sleep(time.Second)
		begin := time.Now()
		l.close() // with a timeout of ten seconds
		if took := time.Since(begin); took > 10*time.Second {
			t.Errorf("it took %v", took)
		}
	}, func(c *cluster) {
		c.before = func(what string) error {
			if what == "write snapshot" { // less than the guard's stall timeout
				time.Sleep(4 * time.Second)
			}
			return nil
		}
	})
}

// S1: leadership that was lost and regained while LeaderCh was not read is a new tenure. The
// channel keeps only its newest value, which is true as before.
func TestGroup_LostAndWonAtOnce_IsAnotherTenure(t *testing.T) {
	for _, proposes := range []bool{false, true} {
		var first atomic.Pointer[group.Tenure]
		var free chan struct{}
		bubble(t, 3, func(t *testing.T, c *cluster) {
			l := c.leader(nil)
			defer func() {
				if free != nil {
					close(free)
				}
			}()
			old := l.group.Tenure()
			c.isolate(l, true)
			next := c.leader(l)
			next.mustPropose(join("m1"))
			c.isolate(l, false)
			c.agree()
			if err := next.group.Transfer(context.Background(), l.name, l.progress); err != nil {
				t.Fatal(err)
			}
			for name := ""; name != l.name; name, _ = next.group.Leader() {
				time.Sleep(time.Millisecond)
			}
			synctest.Wait()
			if l.group.Tenure() != old || old.Context().Err() != nil {
				t.Fatal("the server has seen that it lost its leadership: nothing is shown")
			}
			if proposes {
				// A proposal in the old tenure detects its end and has no effect.
				if r, err := l.propose(join("m2")); !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("a command of the former tenure: %+v, %v", r, err)
				}
				if p, err := l.group.CheckLeadership(context.Background(), 0); !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("a pulse of the former tenure: %+v, %v", p, err)
				}
			}
			close(free)
			free = nil
			time.Sleep(time.Second)
			if old.Context().Err() == nil {
				t.Error("the former tenure goes on")
			}
			now := l.group.Tenure()
			if now == nil || now == old || now.Term <= old.Term || now.Start <= old.Start || l.firstView().Roster.Find("m1") == nil {
				t.Fatalf("proposes %t: the tenure is %+v, was %+v", proposes, now, old)
			}
			l.mu.Lock()
			begun := slices.Clone(l.tenures)
			l.mu.Unlock()
			if !slices.Equal(begun, []uint64{old.Term, now.Term}) {
				t.Errorf("the tenures of the terms %v have begun, want %d and %d", begun, old.Term, now.Term)
			}
			if p, err := l.group.CheckLeadership(context.Background(), 0); err != nil || p.Tenure != now {
				t.Errorf("a pulse: %+v, %v", p, err)
			}
			l.mustPropose(place("1"))
			if c.agree().Roster.Find("m2") != nil {
				t.Error("a command of the former tenure was carried out")
			}
		}, withConfig(func(c *group.Config) {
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
func TestGroup_TenureGoesOn_FirstStateIsNotKept(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		first := weak.Make(l.firstView())
		l.first = nil
		l.mustPropose(join("m1"))
		l.mustPropose(place("1"))
		runtime.GC()
		if v := first.Value(); v != nil {
			t.Errorf("the state as of index %d is kept, at %d", v.Index, l.group.View().Index)
		}
	})
}

// An expiry that one tenure decided must not be proposed after the server has lost and regained
// leadership, because the member may have renewed its lease meanwhile.
func TestGroup_DecidedInAFormerTenure_IsNotProposed(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		inc := l.mustPropose(join("m1")).Incarnation
		old := l.group.Tenure()
		for _, way := range [][2]*node{{l, c.others(l)[0]}, {c.others(l)[0], l}} {
			c.agree()
			if err := way[0].group.Transfer(t.Context(), way[1].name, way[1].progress); err != nil {
				t.Fatal(err)
			}
			c.leader(way[0])
		}
		outcomes, err := l.group.ProposeAll(hesitant{old.Context()}, [][]byte{encode(t, &fsm.Expire{Incarnation: inc})})
		if err == nil {
			t.Errorf("the outcome is %+v, and it is to be refused", outcomes)
		}
		if m := c.agree().Incarnation(inc); !m.State.Alive() {
			t.Error("the member has ended")
		}
	})
}

// The same holds for a configuration change: a server that was to be promoted may have been removed
// since.
func TestGroup_DecidedInAFormerTenure_ServersStayAsTheyAre(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		old, others := l.group.Tenure(), c.others(l)
		gone, next := others[0], others[1]
		c.agree()
		if err := l.group.Transfer(t.Context(), next.name, next.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(l)
		if err := next.group.RemoveServer(t.Context(), gone.name); err != nil {
			t.Fatal(err)
		}
		gone.kill()
		c.agree()
		if err := next.group.Transfer(t.Context(), l.name, l.progress); err != nil {
			t.Fatal(err)
		}
		c.leader(next)
		if err := l.group.Promote(old.Context(), gone.name); err == nil {
			t.Error("a server that was removed has a vote again")
		}
		if n := len(l.group.Servers()); n != 2 {
			t.Errorf("%d servers, want 2", n)
		}
	})
}

// A failed transfer keeps the leader and the term, but may end the tenure. That tenure's entries
// must precede the next tenure, or never be appended.
func TestGroup_TwoTenuresInOneTerm_DoNotMix(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		inc := l.mustPropose(join("m1")).Incarnation
		old := l.group.Tenure()
		made, release := l.group.HoldNext()
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = l.propose(&fsm.Expire{Incarnation: inc})
		}()
		<-made
		l.group.Refused()
		time.Sleep(100 * time.Millisecond)
		release()
		<-done
		l = c.leader(nil)
		now := l.group.Tenure()
		if now == old || now.Term != old.Term {
			t.Fatalf("the tenure is %+v, was %+v: nothing is shown", now, old)
		}
		if l.firstView().Incarnation(inc).State.Alive() && !c.agree().Incarnation(inc).State.Alive() {
			t.Error("a member that was alive when the second tenure began was ended by the first")
		}
	})
}

// hesitant is a context whose Done method waits until all other goroutines are blocked.
type hesitant struct{ context.Context }

func (h hesitant) Done() <-chan struct{} {
	synctest.Wait()
	return h.Context.Done()
}

func (n *node) progress(context.Context) (uint64, error) { return n.group.View().Index, nil }

// fill places many identities.
func (n *node) fill(identities int) {
	n.c.t.Helper()
	n.mustPropose(join("m1"))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var commands [][]byte
	for i := range identities {
		commands = append(commands, encode(n.c.t, place(fmt.Sprintf("a-long-name-of-a-cart-%016x", uint64(i)*0x9E3779B97F4A7C15))))
		if len(commands) < 1000 {
			continue
		}
		if _, err := n.group.ProposeAll(ctx, commands); err != nil {
			n.c.t.Fatal(err)
		}
		commands = nil
	}
}

// snapshotOnItsWay makes the leader send a follower a snapshot, and returns both servers while the
// transfer is in progress.
func (c *cluster) snapshotOnItsWay() (l, victim *node) {
	c.t.Helper()
	l = c.leader(nil)
	victim = c.others(l)[0]
	c.isolate(victim, true)
	for range 300 {
		c.leader(victim).mustPropose(join("m"))
	}
	time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
	c.net.Delay(hostOf(c.address[l.name]), hostOf(c.address[victim.name]), 100*time.Millisecond)
	before := c.rules.snapshots.Load()
	c.isolate(victim, false)
	for range 5000 {
		if c.rules.snapshots.Load() > before {
			time.Sleep(350 * time.Millisecond) // the handshake is done and some data has arrived
			return l, victim
		}
		time.Sleep(time.Millisecond)
	}
	c.t.Fatal("no snapshot is sent")
	return nil, nil
}

// slowSnapshots keeps logs short, so that a follower that was away needs a snapshot.
var slowSnapshots = withConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 })

// The follower's main goroutine reads the snapshot, and the leader's replication goroutine writes
// it. Neither may wait for TCP retransmissions once the network has healed. An outage of 4.1 s
// delays the first heartbeat the most.
func TestGroup_Heal_SnapshotOnItsWay_CaughtUpWithinASecond(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).fill(20_000)
		for _, outage := range []time.Duration{200 * time.Millisecond, 450 * time.Millisecond, 700 * time.Millisecond, 1300 * time.Millisecond, 4100 * time.Millisecond, 30 * time.Second} {
			var took []time.Duration
			for range longtest.Rounds(6, 2) {
				l, victim := c.snapshotOnItsWay()
				c.isolate(victim, true)
				c.net.Delay(hostOf(c.address[l.name]), hostOf(c.address[victim.name]), 0)
				time.Sleep(outage)
				c.isolate(victim, false)
				begin := time.Now()
				c.agree()
				took = append(took, time.Since(begin))
			}
			t.Logf("outage %v: caught up after %v", outage, took)
			if limit := percentile(took, 100); limit > time.Second {
				t.Errorf("outage %v: caught up after %v, want under 1s", outage, limit)
			}
		}
	}, slowSnapshots)
}

// A follower that is receiving a snapshot from a dead leader is needed for the next election.
func TestGroup_Failover_SnapshotOnItsWay_FollowerVotes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var took []time.Duration
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).fill(20_000)
		for range longtest.Rounds(8, 3) {
			l, victim := c.snapshotOnItsWay()
			c.isolate(l, true)
			begin := time.Now()
			c.leader(l).mustPropose(join("m"))
			took = append(took, time.Since(begin))
			c.net.Delay(hostOf(c.address[l.name]), hostOf(c.address[victim.name]), 0)
			c.isolate(l, false)
			c.agree()
		}
	}, slowSnapshots)
	t.Logf("failover: %v", took)
	if limit := percentile(took, 100); limit > 3*time.Second {
		t.Errorf("another leader after %v, want under 3s", limit)
	}
}

// A candidate that receives the start of a snapshot is also needed for the next election.
// hashicorp/raft would consider the sender the leader forever, and grants no vote while it knows a
// leader.
func TestGroup_Failover_SnapshotForACandidate_Votes(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		c.rules.add(&rule{from: l.name, to: victim.name, kinds: []group.Message{rafttransport.Heartbeat, rafttransport.Append}, drop: true})
		l.mustPropose(join("m1"))
		time.Sleep(2 * c.timing.Election) // only the other two have learned of it
		if err := l.group.BeginSnapshot(victim.name); err == nil {
			t.Fatal("half a snapshot was taken")
		}
		c.isolate(l, true)
		begin := time.Now()
		c.leader(l).mustPropose(join("m2"))
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("another leader after %v", took)
		}
	})
}

// A transfer that makes progress is not aborted, however slow it is: heartbeats fail throughout,
// and Raft's default deadline would have passed long ago.
func TestGroup_SlowSnapshot_ArrivesOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).fill(40_000)
		l, victim := c.snapshotOnItsWay()
		before := c.rules.snapshots.Load()
		c.net.Delay(hostOf(c.address[l.name]), hostOf(c.address[victim.name]), 400*time.Millisecond)
		begin := time.Now()
		c.agree()
		if took := time.Since(begin); took < c.timing.Transport+time.Second {
			t.Errorf("it took %v: not slow", took)
		}
		if n := c.rules.snapshots.Load() - before; n != 0 {
			t.Errorf("the snapshot was sent %d times more", n)
		}
	}, slowSnapshots)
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
func TestGroup_FarBehindASlowLink_CatchesUp(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	least := 0 // bytes sent over a fast link
	for _, rate := range []int{4 << 20, 320 << 10, 64 << 10} {
		var b bottleneck
		bubble(t, 3, func(t *testing.T, c *cluster) {
			victim := c.others(c.leader(nil))[0]
			c.isolate(victim, true)
			c.leader(victim).fill(40_000)
			b.narrow(hostOf(c.address[victim.name]), rate)
			begin := time.Now()
			c.isolate(victim, false)
			c.agree()
			took := time.Since(begin)
			b.mu.Lock()
			defer b.mu.Unlock()
			t.Logf("%d KiB/s: caught up after %v, %d KiB", rate>>10, took, b.carried>>10)
			if least == 0 {
				least = b.carried
			}
			if b.carried > 2*least {
				t.Errorf("%d KiB/s: %d KiB were sent, and %d would have done", rate>>10, b.carried>>10, least>>10)
			}
		}, func(c *cluster) { c.net.Late = b.late })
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
	if d.dead = d.dead || len(b) > 1 && b[0] == installSnapshot && d.left.Add(-1) >= 0; d.dead {
		return len(b), nil
	}
	return d.Conn.Write(b)
}

// A snapshot is resent if its connection is dead while heartbeats succeed on another.
func TestGroup_SnapshotOnADeadConnection_IsSentAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var left atomic.Int64
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).fill(20_000)
		l := c.leader(nil)
		victim := c.others(l)[0]
		c.isolate(victim, true)
		for range 300 {
			c.leader(victim).mustPropose(join("m"))
		}
		time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
		left.Store(1)
		before, begin := c.rules.snapshots.Load(), time.Now()
		c.isolate(victim, false)
		c.agree()
		if took := time.Since(begin); took > c.timing.Transport+2*time.Second {
			t.Errorf("it took %v", took)
		}
		if n := c.rules.snapshots.Load() - before; left.Load() >= 1 || n < 2 {
			t.Errorf("%d snapshots were sent", n)
		}
	}, withConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.Stream = deadEnds{c.Stream, &left}
	}))
}

// The leader immediately stops sending a snapshot to a partitioned peer that was removed.
func TestGroup_PeerIsRemoved_SnapshotOnItsWay_IsLeftAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.leader(nil).fill(40_000)
		l, victim := c.snapshotOnItsWay()
		c.isolate(victim, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.group.RemoveServer(ctx, victim.name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		before := c.rules.sentTo(victim.name)
		time.Sleep(10 * time.Second)
		if n := c.rules.sentTo(victim.name) - before; n > 0 {
			t.Errorf("%d messages to it", n)
		}
	}, slowSnapshots)
}

// An abandoned snapshot still arrives once TCP retransmits it. By then the follower has newer
// entries, and a majority may depend on its copy of them.
func TestGroup_SnapshotThatWasGivenUp_ComesLate_TakesNothingBack(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.fill(4000)
		healed := c.others(l)[0]
		third := c.others(l, healed)[0]
		c.isolate(healed, true)
		for range 300 {
			l.mustPropose(join("m"))
		}
		for c.rules.snapshots.Load() == 0 { // the log is compacted, and a snapshot is sent into the partition
			time.Sleep(time.Millisecond)
		}
		// TCP retransmitted after 0.2, 0.6, 1.4 and 3.0 s, and will again at 6.2 s
		time.Sleep(3300 * time.Millisecond)
		c.isolate(healed, false)
		c.agree()

		c.isolate(third, true)
		r := l.mustPropose(place("acknowledged")) // by the leader and the healed follower
		c.await(healed, r.Index)
		time.Sleep(3 * time.Second)
		last, _ := healed.disk.LastIndex()
		if at := healed.group.View().Index; at < r.Index || last < r.Index {
			t.Errorf("the follower went back from %d to %d, and its log ends at %d", r.Index, at, last)
		}
		if stopped, reopen := healed.stops(); len(stopped)+len(reopen) > 0 {
			t.Errorf("it asked to be stopped for %v, to be opened again for %v", stopped, reopen)
		}
		c.isolate(third, false)
		c.isolate(l, true)
		next := c.leader(l)
		if e, _ := next.group.View().Lookup(placement.Identity{Kind: "cart", Key: "acknowledged"}); e.Phase == placement.Absent {
			t.Errorf("%s leads, and an acknowledged placement is lost", next.name)
		}
	}, withConfig(func(c *group.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
}

// A server installs a snapshot, becomes the leader, and appends an entry that no other server gets.
// The next leader has a different entry at that index, and must find that the logs match at the
// snapshot.
func TestGroup_ConflictRightBehindAnInstalledSnapshot_IsMended(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		healed := c.others(l)[0]
		c.isolate(healed, true)
		for range 300 {
			l.mustPropose(join("m"))
		}
		third := c.others(l, healed)[0]
		c.await(third, l.group.View().Index)
		for _, n := range []*node{l, third} {
			if err := n.group.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.isolate(healed, false)
		c.agree()
		if last, _ := healed.disk.LastIndex(); last != 0 {
			t.Fatalf("its log reaches %d: nothing is shown", last)
		}

		alone := c.rules.add(&rule{from: healed.name, kinds: []group.Message{rafttransport.Append, rafttransport.Heartbeat}, drop: true})
		if err := third.group.TimeoutNow(healed.name); err != nil {
			t.Fatal(err)
		}
		for last := uint64(0); last == 0; last, _ = healed.disk.LastIndex() {
			time.Sleep(time.Millisecond)
		}
		_, term := healed.group.Leader()
		before := c.rules.snapshots.Load()
		next := c.leader(healed)
		for next.group.Tenure() == nil || next.group.Tenure().Term <= term {
			time.Sleep(time.Millisecond)
			next = c.leader(healed)
		}
		c.rules.remove(alone)
		begin := time.Now()
		next.mustPropose(join("m"))
		c.agree()
		if took, n := time.Since(begin), c.rules.snapshots.Load()-before; took > time.Second || n > 0 {
			t.Errorf("it took %v and %d snapshots", took, n)
		}
		if _, reopen := healed.stops(); len(reopen) > 0 {
			t.Errorf("it is to be opened again for %v", reopen)
		}
	}, withConfig(func(c *group.Config) { c.TrailingLogs = 1 }))
}

// A server of an older version receives a snapshot that it cannot restore. Until it stops, it
// accepts no later entries.
func TestGroup_SnapshotCannotBeRestored_NothingBehindItIsTaken(t *testing.T) {
	const later = fsm.FeatureLevel + 1
	var old string
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		c.isolate(victim, true)
		old = victim.name
		l.mustPropose(&fsm.RegisterServer{Server: snapshot.Server{Name: l.name, Incarnation: l.name, FeatureLevel: later}})
		if r := l.mustPropose(&fsm.SetFeatureLevel{Level: later}); r.Verdict != placement.Done {
			t.Fatal(r.Verdict)
		}
		victim.kill()
		victim.start()
		for range 300 {
			l.mustPropose(join("m"))
		}
		time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
		c.isolate(victim, false)
		for range 100 {
			l.mustPropose(join("m"))
			time.Sleep(10 * time.Millisecond)
		}
		if stopped, _ := victim.stops(); len(stopped) == 0 || !errors.Is(stopped[0], fsm.ErrFeatureLevel) {
			t.Errorf("it asked to be stopped for %v", stopped)
		}
		first, _ := l.disk.FirstIndex() // it may have received the next entry before the compaction
		if last, _ := victim.disk.LastIndex(); last >= first {
			t.Errorf("its log goes to %d, and the leader's begins at %d", last, first)
		}
	}, withConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		if c.FeatureLevel = later; c.Server == old {
			c.FeatureLevel = fsm.FeatureLevel
		}
	}))
}

// Pooled connections to a peer break when it restarts. They must not each cost an election.
func TestGroup_PeerWasRestarted_IsAskedForItsVote(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		asks, peer := c.others(l)[0], c.others(l)[1]
		answers := make(chan error)
		for range 10 {
			go func() { answers <- asks.group.PreVote(peer.name) }()
		}
		for range 10 {
			if err := <-answers; err != nil {
				t.Fatal(err)
			}
		}
		peer.kill()
		peer.start()
		c.agree()
		if err := asks.group.PreVote(peer.name); err != nil {
			t.Error(err)
		}
	})
}
