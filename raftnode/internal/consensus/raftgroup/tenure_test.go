package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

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
			if took := time.Since(begin); took > c.Timing.Election*11/10 {
				t.Errorf("the next command committed after %v, want at most %v", took, c.Timing.Election*11/10)
			}
			if terms := l.Tenures(); len(terms) != 1 {
				t.Errorf("got tenures in terms %v, want one", terms)
			}
		}, grouptest.WithConfig(func(c *raftgroup.Config) {
			inner := c.Intercept
			c.Intercept = func(to string, m raftgroup.Message, answered bool) error {
				if m == rafttransport.TimeoutNow && !answered {
					vanish()
				}
				return inner(to, m, answered)
			}
		}))
	}
}

// A term can last for months, so a lost TimeoutNow request must not bar its target for the rest of it.
func TestTransfer_RetrySucceeds(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		to := c.Others(l)[0]
		c.Rules.Add(&grouptest.Rule{To: to.Name, Kinds: []raftgroup.Message{rafttransport.TimeoutNow}, Drop: true})
		for i := range 5 {
			if err := l.Group.Transfer(t.Context(), to.Name, to.Progress); err == nil {
				t.Fatal("Transfer succeeded without a TimeoutNow, want an error")
			}
			l.MustPropose(grouptest.Join(fmt.Sprint("m", i)))
		}
		c.Rules.Clear()
		if err := l.Group.Transfer(t.Context(), to.Name, to.Progress); err != nil {
			t.Fatalf("Transfer after the failed ones: got %v, want nil", err)
		}
		if next := c.Leader(l); next != to {
			t.Errorf("%s leads, want %s", next.Name, to.Name)
		}
	})
}

// The second of two concurrent transfers finds the first in progress. The first fails, and the
// tenure continues.
func TestTransfer_ConcurrentKeepsTenure(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		to := c.Others(l)[0]
		c.Rules.Add(&grouptest.Rule{To: to.Name, Kinds: []raftgroup.Message{rafttransport.TimeoutNow}, Drop: true})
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

// S1: leadership that was lost and regained while LeaderCh was not read is a new tenure. The
// channel keeps only its newest value, which is true as before.
func TestTenure_LostAndRegainedUnnoticed(t *testing.T) {
	for _, proposes := range []bool{false, true} {
		var first atomic.Pointer[raftgroup.Tenure]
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
				if r, err := l.Propose(grouptest.Join("m2")); !errors.Is(err, raftgroup.ErrNotLeader) {
					t.Errorf("Propose in the previous tenure = %+v, %v; want ErrNotLeader", r, err)
				}
				if p, err := l.Group.CheckLeadership(context.Background(), 0); !errors.Is(err, raftgroup.ErrNotLeader) {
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
			if p, err := l.Group.CheckLeadership(context.Background(), 0); err != nil || p.Tenure != now {
				t.Errorf("leadership check = %+v, %v; want one of the new tenure", p, err)
			}
			l.MustPropose(grouptest.Place("1"))
			if c.Agree().Roster.Find("m2") != nil {
				t.Error("a command of the previous tenure was applied")
			}
		}, grouptest.WithConfig(func(c *raftgroup.Config) {
			if free == nil {
				free = make(chan struct{})
			}
			inner, wait := c.OnTenure, free
			c.OnTenure = func(g *raftgroup.Group, t *raftgroup.Tenure, f *raftgroup.Feed) {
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
