package rafttransport_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// isolateUntilCompacted returns the leader, and an isolated follower that needs a snapshot over a slow link.
func isolateUntilCompacted(c *grouptest.Cluster) (l, victim *grouptest.Node) {
	l = c.Leader(nil)
	victim = c.Others(l)[0]
	c.Isolate(victim, true)
	for range 300 {
		c.Leader(victim).MustPropose(grouptest.Join("m"))
	}
	time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
	c.Net.Delay(grouptest.HostOf(c.Address[l.Name]), grouptest.HostOf(c.Address[victim.Name]), 100*time.Millisecond)
	return l, victim
}

// startSnapshotTransfer makes the leader send a follower a snapshot, and returns both servers while
// the transfer is in progress.
func startSnapshotTransfer(t *testing.T, c *grouptest.Cluster) (l, victim *grouptest.Node) {
	t.Helper()
	l, victim = isolateUntilCompacted(c)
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
var shortLogs = grouptest.WithConfig(func(c *raftgroup.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 })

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
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: victim.Name, Kinds: []raftgroup.Message{rafttransport.Heartbeat, rafttransport.Append}, Drop: true})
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
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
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

// sendSnapshotIntoPartition makes the leader send a snapshot to a server that was just isolated.
//
// The log must be compacted before that server's heartbeats fail, and the periodic snapshot can be too
// late. The leader would then retry its entries instead, and hold them until the partition heals.
func sendSnapshotIntoPartition(t *testing.T, c *grouptest.Cluster, leader *grouptest.Node) {
	t.Helper()
	time.Sleep(time.Millisecond) // the entries are in flight
	if err := leader.Group.TakeSnapshot(); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(time.Minute)
	for c.Rules.Snapshots.Load() == 0 {
		if time.Now().After(deadline) {
			t.Fatal("the leader has sent no snapshot")
		}
		time.Sleep(time.Millisecond)
	}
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
		sendSnapshotIntoPartition(t, c, l)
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
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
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

		alone := c.Rules.Add(&grouptest.Rule{From: healed.Name, Kinds: []raftgroup.Message{rafttransport.Append, rafttransport.Heartbeat}, Drop: true})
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
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.TrailingLogs = 1 }))
}

func TestSnapshot_SurvivesStalls(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(20_000)
		// Hold the transfer until the partition has healed. TCP could deliver an abandoned one next to
		// it, and a receiver with two transfers tolerates only short stalls.
		hold := c.Rules.Add(&grouptest.Rule{Kinds: []raftgroup.Message{rafttransport.Snapshot}})
		l, victim := isolateUntilCompacted(c)
		c.Isolate(victim, false)
		time.Sleep(5 * time.Second)
		c.Rules.Remove(hold)
		time.Sleep(350 * time.Millisecond) // the handshake is done and some data has arrived
		before := c.Rules.Snapshots.Load()
		if victim.Group.View().Index == l.Group.View().Index {
			t.Fatal("setup: the transfer has finished")
		}
		for range 3 {
			c.Isolate(victim, true)
			time.Sleep(700 * time.Millisecond)
			c.Isolate(victim, false)
			time.Sleep(900 * time.Millisecond)
		}
		c.Agree()
		if n := c.Rules.Snapshots.Load() - before; n != 0 {
			t.Errorf("the snapshot was resent %d times, want 0", n)
		}
	}, shortLogs)
}

// If the receiver did not count as reachable, the leader would step down and abort every transfer.
func TestSnapshot_ReceiverCompletesMajority(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		c.Leader(nil).Fill(40_000)
		l, victim := startSnapshotTransfer(t, c)
		c.Others(l, victim)[0].Kill()
		// TCP may deliver a request from before the partition now. It must not hold up the heartbeats.
		late := make(chan error, 1)
		go func() {
			req := &raft.AppendEntriesRequest{RPCHeader: l.Header(), Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
			id, address := raft.ServerID(victim.Name), raft.ServerAddress(victim.Name)
			late <- l.Group.Transport().NetworkTransport.AppendEntries(id, address, req, &raft.AppendEntriesResponse{})
		}()
		if _, err := l.Propose(grouptest.Join("m")); err != nil {
			t.Errorf("Propose: %v", err)
		}
		if err := <-late; err != nil {
			t.Errorf("the late request got %v, want a response after the transfer", err)
		}
	}, shortLogs)
}
