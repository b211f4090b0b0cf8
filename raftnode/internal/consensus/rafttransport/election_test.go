package rafttransport_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
	"github.com/berth/berth/raftnode/raftnodetest"
)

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

// An upgrade restarts a server and then makes it the leader. The connections that the restart broke
// must not fail the transfer.
func TestTimeoutNow_RetriedAfterPeerRestart(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		peer := c.Others(l)[0]
		c.Agree()
		// Keep appends from using up the broken connections.
		c.Rules.Add(&grouptest.Rule{To: peer.Name, Kinds: []raftgroup.Message{rafttransport.Append}})
		time.Sleep(c.Timing.Election)
		peer.Kill()
		peer.Start()
		time.Sleep(c.Timing.Election)
		if err := l.TimeoutNow(peer.Name); err != nil {
			t.Errorf("TimeoutNow to a restarted peer: got %v, want nil", err)
		}
		c.Rules.Clear()
	})
}

// A leadership transfer is abandoned because its target is partitioned as it starts. When the
// TimeoutNow request arrives long after the network has healed, it must not depose a healthy
// leader.
func TestTimeoutNow_LateArrivalIsIgnored(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		l.MustPropose(grouptest.Join("m"))
		c.Agree()
		err := l.Group.Transfer(context.Background(), victim.Name, func(context.Context) (uint64, error) {
			at := victim.Group.View().Index
			if at >= l.Group.View().Index {
				c.Isolate(victim, true)
			}
			return at, nil
		})
		if _, ok := errors.AsType[*raftgroup.UnknownError](err); !ok {
			t.Fatalf("Transfer = %v, want an UnknownError", err)
		}
		time.Sleep(4 * time.Second) // TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.Isolate(victim, false)
		l.MustPropose(grouptest.Join("m"))
		c.Agree()
		tenure := l.Group.Tenure()
		if tenure == nil {
			t.Fatal("setup: the leader lost its tenure")
		}
		time.Sleep(20 * time.Second)
		if l.Group.Tenure() != tenure {
			t.Errorf("the tenure of %s ended and %s leads, want no change", l.Name, c.Leader(nil).Name)
		}
	})
}

// A server gets a TimeoutNow request while it reads its log at startup. By the time it has
// finished, the transfer has been abandoned.
func TestTimeoutNow_IgnoredDuringStartup(t *testing.T) {
	var log *slowReads
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		c.Agree()
		tenure := l.Group.Tenure()
		victim.Kill()
		c.Rules.Add(&grouptest.Rule{To: victim.Name, Kinds: []raftgroup.Message{rafttransport.Heartbeat, rafttransport.Append}, Drop: true}) // so that nothing else arrives first
		go func() {
			time.Sleep(time.Millisecond)
			for range 4 { // up to three pooled connections are broken
				_ = l.TimeoutNow(victim.Name)
			}
			c.Rules.Clear()
			time.Sleep(c.Timing.Election / 2)
			close(log.resume)
		}()
		victim.Start()
		time.Sleep(2 * time.Second)
		if l.Group.Tenure() != tenure {
			t.Errorf("the tenure of %s ended and %s leads, want no change", l.Name, c.Leader(nil).Name)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		log = &slowReads{LogStore: c.Stores.Log, resume: make(chan struct{})}
		last, _ := log.LastIndex()
		log.index.Store(last) // zero except after a restart
		c.Stores.Log = storage.NewLog(log, c.Stores.Log.Close, "memory", storage.NewGuard(time.Minute, func(err error) { t.Error(err) }))
	}))
}

// A voter that has lost its disk, and does not know it yet, must not count toward a commit. Its old
// disk may come back without those entries.
func TestCommit_IgnoresWipedVoter(t *testing.T) {
	wiped := ""
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		c.Agree()
		n, whole := c.Others(l)[0], c.Others(l)[1]
		n.Kill()
		wiped, n.Dir, n.Disk, n.Began = n.Name, t.TempDir(), raftnodetest.NewDisk(), false
		n.Start()
		l.MustPropose(grouptest.Place("whole"))
		c.Rules.Add(&grouptest.Rule{From: l.Name, To: whole.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Drop: true})
		if r, err := l.Propose(grouptest.Place("lost")); err == nil {
			t.Errorf("Propose = %v with only the leader and a wiped voter, want an error", r.Verdict)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		if c.Server == wiped {
			c.BootstrapServers, c.Abstains = nil, func() bool { return true }
		}
	}))
}
