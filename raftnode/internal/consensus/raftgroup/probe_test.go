package raftgroup_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
	"github.com/berth/berth/raftnode/internal/consensus/termprobe"
)

// probed is a cluster whose probes bypass its network, so they arrive even if Raft's messages do not.
type probed struct {
	*grouptest.Cluster
	t      *testing.T
	leader *grouptest.Node

	groups   sync.Map     // by name
	tooOld   atomic.Bool  // no server knows the call Term
	abstains atomic.Value // the name of a server
}

func withProbes(t *testing.T, servers int, f func(*probed)) {
	p := &probed{}
	grouptest.Run(t, servers, func(t *testing.T, c *grouptest.Cluster) {
		for _, n := range c.Nodes {
			p.groups.Store(n.Name, n.Group)
		}
		p.Cluster, p.t, p.leader = c, t, c.Leader(nil)
		p.leader.MustPropose(grouptest.Join("m1"))
		c.Agree()
		f(p)
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.Abstains = func() bool { return p.abstains.Load() == c.Server }
		c.Term, c.ReadLease = p.term, 3*time.Second
	}))
}

func (p *probed) term(_ context.Context, server string) uint64 {
	g, ok := p.groups.Load(server)
	if !ok || p.tooOld.Load() {
		return 0
	}
	return g.(*raftgroup.Group).ReportTerm().Term
}

// wantEntries checks how many entries a read index costs, and that a view reaches it.
func (p *probed) wantEntries(what string, caller termprobe.Report, want uint64) {
	p.t.Helper()
	g := p.leader.Group
	before := g.Counters().Batches
	at, err := g.ProbeReadIndex(p.t.Context(), caller)
	if err != nil {
		p.t.Fatalf("%s: %v", what, err)
	}
	p.Await(p.leader, at.Index)
	if got := g.Counters().Batches - before; got != want {
		p.t.Errorf("%s: got %d entries, want %d", what, got, want)
	}
}

// depose elects a successor, which commits a placement. The old leader hears nothing of that.
func (p *probed) depose(successor, other *grouptest.Node) {
	p.t.Helper()
	appends := []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}
	votes := []raftgroup.Message{rafttransport.Vote, rafttransport.PreVote}
	p.Rules.Add(&grouptest.Rule{From: p.leader.Name, Kinds: appends, Drop: true})
	p.Rules.Add(&grouptest.Rule{To: p.leader.Name, Kinds: append(votes, appends...)})
	if err := other.TimeoutNow(successor.Name); err != nil {
		p.t.Fatal(err)
	}
	p.Leader(p.leader).MustPropose(grouptest.Place("newer"))
	if p.leader.Group.Tenure() == nil {
		p.t.Fatal("setup: the old leader already knows that it was deposed")
	}
}

func (p *probed) wantNoIndex(what string, caller termprobe.Report) {
	p.t.Helper()
	if at, err := p.leader.Group.ProbeReadIndex(p.t.Context(), caller); err == nil {
		p.t.Errorf("%s: got read index %d from a deposed leader, want an error", what, at.Index)
	}
}

func TestProbe_WritesNothing(t *testing.T) {
	for _, servers := range []int{1, 3, 5} {
		withProbes(t, servers, func(p *probed) { p.wantEntries("a probe", termprobe.Report{}, 0) })
	}
	withProbes(t, 3, func(p *probed) {
		p.tooOld.Store(true)
		p.wantEntries("the caller's report", p.Others(p.leader)[0].Group.ReportTerm(), 0)
	})
}

func TestProbe_FallsBackToAnEntry(t *testing.T) {
	withProbes(t, 3, func(p *probed) {
		p.tooOld.Store(true)
		p.wantEntries("older servers", termprobe.Report{}, 1)
	})
	withProbes(t, 3, func(p *probed) {
		p.tooOld.Store(true)
		follower := p.Others(p.leader)[0]
		p.abstains.Store(follower.Name)
		p.wantEntries("the caller abstains", follower.Group.ReportTerm(), 1)
	})
	withProbes(t, 3, func(p *probed) {
		if err := p.leader.Group.RemoveServer(p.t.Context(), p.Others(p.leader)[0].Name); err != nil {
			p.t.Fatal(err)
		}
		p.wantEntries("no view reaches a change of servers", termprobe.Report{}, 1)
		p.wantEntries("after that entry", termprobe.Report{}, 0)
	})
}

func TestProbe_RenewsNoLease(t *testing.T) {
	withProbes(t, 3, func(p *probed) {
		before := p.leader.Group.ReadLease()
		time.Sleep(time.Second)
		p.wantEntries("a probe", termprobe.Report{}, 0)
		if got := p.leader.Group.ReadLease(); got != before || got == nil {
			p.t.Errorf("got the lease %+v, want the one from the last entry, %+v", got, before)
		}
	})
}

func TestProbe_DeposedLeaderFails(t *testing.T) {
	withProbes(t, 3, func(p *probed) {
		p.wantEntries("before the election", termprobe.Report{}, 0)
		followers := p.Others(p.leader)
		p.depose(followers[0], followers[1])
		p.wantNoIndex("just after a successful probe", termprobe.Report{})
	})
	withProbes(t, 3, func(p *probed) {
		followers := p.Others(p.leader)
		p.depose(followers[0], followers[1])
		p.wantNoIndex("the caller has voted", followers[1].Group.ReportTerm())
	})
}

// A non-voter stays in the old term if the successor cannot reach it.
func TestProbe_NonVoterConfirmsNothing(t *testing.T) {
	withProbes(t, 4, func(p *probed) {
		followers := p.Others(p.leader)
		nonVoter := followers[2]
		if err := p.leader.Group.RemoveServer(p.t.Context(), nonVoter.Name); err != nil {
			p.t.Fatal(err)
		}
		if err := p.leader.Group.AddServer(p.t.Context(), nonVoter.Name); err != nil {
			p.t.Fatal(err)
		}
		p.leader.MustPropose(grouptest.Place("older"))
		p.Agree()
		p.Isolate(nonVoter, true)
		p.depose(followers[0], followers[1])
		report := nonVoter.Group.ReportTerm()
		if report.Term != p.leader.Group.Tenure().Term {
			p.t.Fatalf("setup: the non-voter has moved to term %d", report.Term)
		}
		p.wantNoIndex("the caller is no voter", report)
	})
}

func TestLearnCommit_DoesNotWaitForTheCommitTimeout(t *testing.T) {
	withProbes(t, 3, func(p *probed) {
		// The other follower gets no entries, so this one has each before its commit.
		follower, other := p.Others(p.leader)[0], p.Others(p.leader)[1]
		p.Rules.Add(&grouptest.Rule{To: other.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Drop: true})
		index := p.leader.MustPropose(grouptest.Place("1")).Index
		term := p.leader.Group.Tenure().Term

		for _, wrong := range []raftgroup.ReadIndex{{Index: index, Term: term + 1}, {Index: index + 1, Term: term}} {
			follower.Group.LearnCommit(p.t.Context(), wrong)
			synctest.Wait()
			if got := follower.Group.View().Index; got >= index {
				p.t.Fatalf("after %+v: got index %d, want less than %d", wrong, got, index)
			}
		}
		at := raftgroup.ReadIndex{Index: index, Term: term}
		follower.Group.Transport().Ignore(term, time.Second)
		follower.Group.LearnCommit(p.t.Context(), at)
		synctest.Wait()
		if follower.Group.View().Index >= index {
			p.t.Fatal("Raft got an append from a leader that is ignored")
		}

		follower.Group.Transport().Ignore(term, 0)
		follower.Group.LearnCommit(p.t.Context(), at)
		synctest.Wait()
		if got := follower.Group.View().Index; got != index {
			p.t.Errorf("got index %d, want %d", got, index)
		}
	})
}

// The other follower can complete a majority before the entry has reached this one.
func TestLearnCommit_BeforeTheEntryArrives(t *testing.T) {
	withProbes(t, 3, func(p *probed) {
		follower := p.Others(p.leader)[0]
		time.Sleep(time.Second) // no append is in flight
		late := p.Rules.Add(&grouptest.Rule{To: follower.Name, Kinds: []raftgroup.Message{rafttransport.Append}})
		other := p.Rules.Add(&grouptest.Rule{To: p.Others(p.leader)[1].Name, Kinds: late.Kinds})
		committed := make(chan uint64)
		go func() { committed <- p.leader.MustPropose(grouptest.Place("1")).Index }()
		synctest.Wait() // the append to the follower has the old commit index
		p.Rules.Remove(other)
		index := <-committed

		follower.Group.LearnCommit(p.t.Context(), raftgroup.ReadIndex{Index: index, Term: p.leader.Group.Tenure().Term})
		p.Rules.Remove(late)
		synctest.Wait()
		if got := follower.Group.View().Index; got != index {
			p.t.Errorf("got index %d, want %d", got, index)
		}
	})
}
