package raftnode_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// If a watcher requests events from before the snapshot that a server started from, the server
// either reports that or sends a snapshot. It then streams the later events.
func TestWatch_CompactedIndex(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for i := range 5 {
			if _, _, err := client.Place(ctx, placement.Identity{Kind: "file", Key: strconv.Itoa(i)}); err != nil {
				t.Fatal(err)
			}
		}
		s := c.Others(c.Leader(nil))[0]
		if err := s.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		at := s.Node.Group().View().Index
		s.Stop()
		s.Start()
		nodetest.AwaitReady(t, c, s)
		since := uint64(1)
		stream := nodetest.OpenWatch(t, c, s, &apiv1.WatchRequest{Since: &since})
		_, err := stream.Recv()
		reason, data, _ := apiv1.ReasonOf(err)
		oldest, _ := strconv.ParseUint(data["oldest"], 10, 64)
		if reason != apiv1.ReasonIndexCompacted || oldest == 0 || oldest > at {
			t.Fatalf("since index 1: got %v, %v; want INDEX_COMPACTED with an oldest index up to %d", err, data, at)
		}
		if m := nodetest.RecvWatch(t, nodetest.OpenWatch(t, c, s, &apiv1.WatchRequest{Since: &oldest})); m.Mark == nil && len(m.Events) == 0 {
			t.Errorf("since the oldest index: got %v, want a mark or events", m)
		}
		stream = nodetest.OpenWatch(t, c, s, &apiv1.WatchRequest{Since: &since, Snapshot: true, Kind: "file"})
		m, n := nodetest.RecvWatch(t, stream), 0
		if m.Reset_.GetWhy() != apiv1.WatchReset_COMPACTED || m.Reset_.Index < at {
			t.Errorf("since index 1: got %v, want a reset for COMPACTED", m)
		}
		for ; m.Mark == nil; m = nodetest.RecvWatch(t, stream) {
			for _, r := range m.Records {
				if r.Placement != nil {
					n++
				}
			}
		}
		if n != 5 || m.Mark.Index < at || m.Mark.ServedBy != s.Name {
			t.Errorf("got a snapshot of %d placements and then %v, want 5 and a mark", n, m)
		}
		// The client skips a server that lacks the position in favor of one that has it.
		for range 4 {
			for u, err := range client.Watch(ctx, lookupclient.WatchConfig{Since: &lookupclient.Position{Index: 1}, Snapshot: true}) {
				if err != nil || u.Reset != 0 || u.ServedBy == s.Name && u.Position.Index == 1 {
					t.Fatalf("client since index 1: got %v, %v, want events from another server", u, err)
				}
				if len(u.Events) > 0 {
					break
				}
			}
		}
		if _, _, err := client.Place(ctx, placement.Identity{Kind: "file", Key: "late"}); err != nil {
			t.Fatal(err)
		}
		for len(m.Events) == 0 {
			m = nodetest.RecvWatch(t, stream)
		}
		if e := m.Events[0]; e.Type != apiv1.Event_PLACED || e.Key != "late" {
			t.Errorf("got %v, want the placement of late", e)
		}
	})
}

// pausedStream is the stream of a watcher that stops reading for a while.
type pausedStream struct {
	grpc.ServerStreamingServer[apiv1.WatchResponse]
	ctx  context.Context
	busy chan struct{} // has free capacity while the watcher reads
}

func (s *pausedStream) Context() context.Context { return s.ctx }

func (s *pausedStream) Send(*apiv1.WatchResponse) error { return s.SendMsg(nil) }

func (s *pausedStream) SendMsg(any) error {
	s.busy <- struct{}{}
	<-s.busy
	return nil
}

// A slow watcher that resumes reading during an election keeps its stream.
func TestWatch_SlowReaderSurvivesElection(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Others(c.Leader(nil))[0]
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		stream, ended := &pausedStream{ctx: ctx, busy: make(chan struct{}, 1)}, make(chan error, 1)
		go func() { ended <- s.Node.ServeWatch(&apiv1.WatchRequest{Snapshot: true}, stream) }()
		time.Sleep(time.Second)
		stream.busy <- struct{}{}
		time.Sleep(20 * time.Second)
		s.Isolate(true) // it has no leader until the partition heals
		time.Sleep(2 * time.Second)
		<-stream.busy
		time.Sleep(2 * time.Second)
		s.Isolate(false)
		select {
		case err := <-ended:
			t.Errorf("the stream ended with %v, want it open", err)
		default:
		}
		cancel()
	})
}
