package raftgroup_test

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// pausingStream sends a snapshot in pieces of 32 KiB, 700 ms apart. Other requests are not delayed.
type pausingStream struct{ raft.StreamLayer }

func (s pausingStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	return &pausingConn{Conn: conn}, nil
}

const pieceBytes = 32 << 10

type pausingConn struct {
	net.Conn
	snapshot bool
}

func (c *pausingConn) Write(b []byte) (n int, err error) {
	const installSnapshot = 2 // the RPC type
	if len(b) > 1 && b[0] == installSnapshot {
		c.snapshot = true
	}
	if !c.snapshot {
		return c.Conn.Write(b)
	}
	for piece := range slices.Chunk(b, pieceBytes) {
		m, err := c.Conn.Write(piece)
		if n += m; err != nil {
			return n, err
		}
		if len(piece) == pieceBytes {
			time.Sleep(700 * time.Millisecond)
		}
	}
	return n, nil
}

// The leader cannot commit until its snapshot has arrived. That is no failure of the leader, and a poll
// about it must not restart the transfer.
func TestFailover_NeededSnapshotSurvivesPauses(t *testing.T) {
	for name, tt := range map[string]struct{ servers, receivers, down int }{
		"the receiver is the only follower": {3, 1, 1},
		"the followers are a majority":      {5, 2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			peers := &directPeers{}
			grouptest.Run(t, tt.servers, func(t *testing.T, c *grouptest.Cluster) {
				l := c.Leader(nil)
				followers := c.Others(l)
				receivers, down := followers[:tt.receivers], followers[tt.receivers:][:tt.down]
				startTransfers(t, c, peers, receivers)
				for _, n := range down {
					n.Kill()
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if _, err := l.Group.Propose(ctx, grouptest.Encode(t, grouptest.Join("m2"))); err != nil {
					t.Errorf("Propose: %v", err)
				}
				wantTransfers(t, c, receivers)
			}, withPausingSnapshots(peers))
		})
	}
}

// One follower's bad path to the leader can lead to no election, however often it polls the receiver.
func TestFailover_LonePollSparesSnapshot(t *testing.T) {
	peers := &directPeers{}
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		receivers := c.Others(l)[:1]
		startTransfers(t, c, peers, receivers)
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			_, _ = receivers[0].Group.Failover().Opinion(ctx, l.Group.Tenure().Term)
			<-ctx.Done()
			cancel()
		}
		wantTransfers(t, c, receivers)
	}, withPausingSnapshots(peers))
}

func withPausingSnapshots(peers *directPeers) grouptest.Option {
	return grouptest.WithConfig(func(c *raftgroup.Config) {
		c.TrailingLogs, c.Stream, c.Peers = 10, pausingStream{c.Stream}, peers
	})
}

// startTransfers returns when the leader has begun to send each receiver a snapshot.
func startTransfers(t *testing.T, c *grouptest.Cluster, peers *directPeers, receivers []*grouptest.Node) {
	l := c.Leader(nil)
	for _, n := range receivers {
		n.Kill()
	}
	time.Sleep(time.Second) // the leader holds its requests once their heartbeats fail
	l.Fill(25_000)
	if err := l.Group.TakeSnapshot(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	c.Rules.Snapshots.Store(0)
	for _, n := range receivers {
		n.Start()
	}
	peers.support(c.Nodes...)
	for int(c.Rules.Snapshots.Load()) < len(receivers) {
		time.Sleep(time.Millisecond)
	}
}

// wantTransfers checks that no transfer was restarted, and then lets the senders' pauses end.
func wantTransfers(t *testing.T, c *grouptest.Cluster, receivers []*grouptest.Node) {
	if got := int(c.Rules.Snapshots.Load()); got != len(receivers) {
		t.Errorf("got %d transfers, want %d", got, len(receivers))
	}
	for _, n := range receivers {
		n.Kill()
	}
	time.Sleep(10 * time.Second)
}
