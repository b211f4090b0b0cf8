package raftgroup_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// These tests reproduce the known defects of hashicorp/raft and check that berth's wrappers are
// immune. Where it is cheap, they also run against the unmodified library, to show that the test
// can fail.

// hashicorp/raft#696: after two leadership transfers to an unresponsive server, the leader rejects
// every write, even after a new election.
func TestFault696_TransferToStuckServer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	synctest.Test(t, func(t *testing.T) {
		s := grouptest.NewStock(t, func(*raft.Config) {})
		l := s.Leader(nil)
		stuck := s.Others(l)[0]
		s.Rules.Add(&grouptest.Rule{From: l.Name, To: stuck.Name, Kinds: []raftgroup.Message{rafttransport.Append}})
		_ = l.Raft.Apply([]byte("x"), 0).Error()
		for range 2 {
			_ = l.Raft.LeadershipTransferToServer(raft.ServerID(stuck.Name), raft.ServerAddress(stuck.Name+":1")).Error()
			time.Sleep(5 * time.Second)
		}
		err := l.Raft.Apply([]byte("y"), 0).Error()
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("unmodified hashicorp/raft after two transfers: got %v, want ErrLeadershipTransferInProgress", err)
		}
		s.Rules.Clear()
		time.Sleep(30 * time.Second)
		s.Close()
	})

	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		stuck, other := c.Others(l)[0], c.Others(l)[1]
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: stuck.Name, Kinds: []raftgroup.Message{rafttransport.Append}})
		l.MustPropose(grouptest.Place("0")) // never reaches the stuck server
		for range 3 {
			err := l.Group.Transfer(context.Background(), stuck.Name, stuck.Progress)
			if err == nil || !strings.Contains(err.Error(), "not ready to lead") {
				t.Errorf("transfer to a stuck server: got %v, want \"not ready to lead\"", err)
			}
		}
		if r, err := l.Propose(grouptest.Place("1")); err != nil || r.Verdict != placement.Done {
			t.Errorf("Propose after the rejected transfers = %v, %v; want Done", r.Verdict, err)
		}
		c.Rules.Clear()
		c.Agree()

		// A server that has the log, but whose responses do not arrive, is tried once per term.
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: stuck.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Answers: true})
		tenure := l.Group.Tenure()
		caughtUp := func(context.Context) (uint64, error) { return l.Group.View().Index, nil }
		for i := range 3 {
			err := l.Group.Transfer(context.Background(), stuck.Name, caughtUp)
			if err == nil || strings.Contains(err.Error(), "stalled in this term") != (i > 0) {
				t.Errorf("transfer %d to a silent server: got %v, want an error, and \"stalled\" after the first", i, err)
			}
		}
		l.MustPropose(grouptest.Place("2"))
		if now := l.Group.Tenure(); now != tenure {
			t.Errorf("got tenure %+v, want %+v", now, tenure)
		}

		// Another server can still be tried, and the same one in a later term.
		c.Rules.Clear()
		for _, way := range [][2]*grouptest.Node{{l, other}, {other, l}, {l, stuck}} {
			c.Agree()
			if err := way[0].Group.Transfer(context.Background(), way[1].Name, way[1].Progress); err != nil {
				t.Fatal(err)
			}
			c.Leader(way[0]).MustPropose(grouptest.Place("3"))
		}
		c.Agree()
	})
}

// hashicorp/raft#697: if a follower's log has uncommitted entries at or beyond the index of a
// snapshot that it installs, it rejects every append and is sent the snapshot again forever.
func TestFault697_SnapshotOverLongerLog(t *testing.T) {
	for _, beyond := range []uint64{15, 0} {
		t.Run(fmt.Sprint(beyond), func(t *testing.T) { snapshotOverLongerLog(t, beyond) })
	}
}

func snapshotOverLongerLog(t *testing.T, beyond uint64) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		old := c.Leader(nil)
		old.MustPropose(grouptest.Join("m1"))
		c.Agree()
		c.Isolate(old, true)
		// Add entries that cannot commit. The batcher has at most two in flight, so bypass it.
		for range 40 {
			old.Group.ApplyRaw([]byte{})
		}
		time.Sleep(3 * time.Second)
		next := c.Leader(old)
		last, _ := old.Disk.LastIndex()
		for next.Group.View().Index < last-beyond {
			next.MustPropose(grouptest.Place(fmt.Sprint(next.Group.View().Index)))
		}
		// The new leader's first append to the old one is pending and carries the conflicting
		// entries, which would repair its log. So switch to a third leader whose log starts after
		// them, and stop the second before the old one returns.
		third := c.Others(old, next)[0]
		c.Await(third, next.Group.View().Index)
		for _, n := range []*grouptest.Node{next, third} {
			if err := n.Group.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		if err := next.Group.Transfer(context.Background(), third.Name, third.Progress); err != nil {
			t.Fatal(err)
		}
		c.Leader(old)
		first := next
		next = third
		if begins, _ := next.Disk.FirstIndex(); begins == 0 || begins > last {
			t.Fatalf("the old log ends at %d and the new one starts at %d, want them to overlap", last, begins)
		}
		first.Kill()
		// so that an endless loop advances virtual time
		c.Net.Delay(grouptest.HostOf(c.Address[next.Name]), grouptest.HostOf(c.Address[old.Name]), time.Millisecond)
		c.Isolate(old, false)
		for range 2000 {
			if _, reopen := old.Stops(); len(reopen) > 0 {
				break
			}
			time.Sleep(time.Millisecond)
		}
		if _, reopen := old.Stops(); len(reopen) == 0 {
			t.Fatal("the group did not call Reopen")
		}
		old.Kill()
		old.Start()
		first.Start()
		begin := time.Now()
		c.Agree()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("caught up %v after reopening, want at most 5s", took)
		}
		if n := c.Rules.Snapshots.Load(); n > 20 {
			t.Errorf("%d snapshots were sent, want at most 20", n)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.TrailingLogs = 1 }))
}

// VerifyLeader counts responses to requests that were sent before it was called. So it can verify a
// deposed leader after another has acknowledged newer writes. The group's
// leadership check cannot.
func TestFault_StaleVerifyLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		verified := false
		for range 20 {
			s := grouptest.NewStock(t, func(c *raft.Config) { c.LeaderLeaseTimeout = time.Second })
			old := s.Leader(nil)
			time.Sleep(time.Second)
			// Delay the responses to the old leader's requests, and then drop its later requests.
			late := s.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}, Answers: true})
			time.Sleep(300 * time.Millisecond)
			s.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
			next := s.Others(old)[0]
			s.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []raftgroup.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
			third := s.Others(old, next)[0]
			_ = third.TimeoutNow(next.Name)
			for next.Raft.State() != raft.Leader {
				time.Sleep(time.Millisecond)
			}
			if err := next.Raft.Apply([]byte("newer"), 0).Error(); err != nil {
				t.Fatal(err)
			}
			if old.Raft.State() == raft.Leader {
				f := old.Raft.VerifyLeader()
				go func() {
					time.Sleep(5 * time.Millisecond)
					s.Rules.Remove(late)
				}()
				if f.Error() == nil && len(old.FSM.Applied()) == 0 {
					verified = true
				}
			}
			s.Close()
			if verified {
				return
			}
		}
		t.Error("unmodified hashicorp/raft never verified a deposed leader, so the test does not reproduce the defect")
	})

	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		old := c.Leader(nil)
		old.MustPropose(grouptest.Join("m1"))
		time.Sleep(time.Second)
		late := c.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}, Answers: true})
		time.Sleep(100 * time.Millisecond)
		c.Rules.Add(&grouptest.Rule{From: old.Name, Kinds: []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
		next, third := c.Others(old)[0], c.Others(old)[1]
		c.Rules.Add(&grouptest.Rule{To: old.Name, Kinds: []raftgroup.Message{rafttransport.Vote, rafttransport.PreVote, rafttransport.Append, rafttransport.Heartbeat}})
		if err := third.TimeoutNow(next.Name); err != nil {
			t.Fatal(err)
		}
		for next.Group.Tenure() == nil {
			time.Sleep(time.Millisecond)
		}
		next.MustPropose(grouptest.Place("newer"))
		if old.Group.Tenure() == nil {
			t.Fatal("setup: the old leader already knows that it was deposed")
		}
		go func() {
			time.Sleep(5 * time.Millisecond)
			c.Rules.Remove(late)
		}()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if p, err := old.Group.CheckLeadership(ctx, 0); err == nil {
			t.Errorf("a deposed leader passed the leadership check %+v, want an error", p)
		}
	})
}

// Figure 8 of the Raft paper: a new leader must not commit an entry of an earlier term just because
// a majority has it, since another leader could still replace it. It commits with the first entry
// of the new leader's own term.
func TestRaft_CommitsOnlyOwnTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := grouptest.NewStock(t, func(c *raft.Config) { c.MaxAppendEntries = 1 })
		defer s.Close()
		old := s.Leader(nil)
		next, third := s.Others(old)[0], s.Others(old)[1]
		time.Sleep(time.Second)
		// The entry reaches one follower, but the leader gets no acknowledgment.
		s.Rules.Add(&grouptest.Rule{From: old.Name, To: third.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Drop: true})
		s.Rules.Add(&grouptest.Rule{From: old.Name, To: next.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Answers: true, Drop: true})
		begun, _ := next.Log.LastIndex()
		_ = old.Raft.Apply([]byte("former"), 0)
		time.Sleep(100 * time.Millisecond)
		if last, _ := next.Log.LastIndex(); last != begun+1 {
			t.Fatalf("the log of %s ends at %d, want %d", next.Name, last, begun+1)
		}
		s.Rules.Clear()
		s.Rules.Add(&grouptest.Rule{From: old.Name, Drop: true})
		s.Rules.Add(&grouptest.Rule{To: old.Name, Drop: true})
		s.Net.Delay(third.Name, next.Name, 10*time.Millisecond)
		if got := s.Leader(old); got != next {
			t.Fatalf("got leader %s, want %s, whose log is longer", got.Name, next.Name)
		}
		// The third server gets the earlier term's entry, but not yet the entries after it.
		for last := uint64(0); last != begun+1; last, _ = third.Log.LastIndex() {
			time.Sleep(time.Millisecond)
		}
		rest := s.Rules.Add(&grouptest.Rule{From: next.Name, To: third.Name, Kinds: []raftgroup.Message{rafttransport.Append}})
		time.Sleep(200 * time.Millisecond)
		if last, _ := third.Log.LastIndex(); last != begun+1 || next.Raft.State() != raft.Leader {
			t.Fatalf("%s is %v and the log of %s ends at %d, want Leader and %d", next.Name, next.Raft.State(), third.Name, last, begun+1)
		}
		if got := next.Raft.CommitIndex(); got > begun {
			t.Errorf("commit index = %d before a majority has an entry of the leader's term, want at most %d", got, begun)
		}
		s.Rules.Remove(rest)
		time.Sleep(time.Second)
		if got := next.FSM.Applied(); next.Raft.CommitIndex() <= begun+1 || len(got) != 1 {
			t.Errorf("got commit index %d and applied %v, want the earlier term's entry committed", next.Raft.CommitIndex(), got)
		}
	})
}
