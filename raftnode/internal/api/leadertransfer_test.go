package api_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestTransferLeadership_ToNamedServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		to := c.Others(l)[1]
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		client := apiv1.NewClusterClient(c.Dial("client", c.Others(l)[0]))
		resp, err := client.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: to.Name})
		if err != nil || resp.Leader != to.Name {
			t.Fatalf("transfer: got %v, %v, want the leader %s", resp, err, to.Name)
		}
		for !to.Node.IsLeader() {
			time.Sleep(time.Millisecond)
		}
		if resp, err := client.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: to.Name}); err != nil || resp.Leader != to.Name || !to.Node.IsLeader() {
			t.Errorf("transfer to the current leader: got %v, %v, want no change", resp, err)
		}
		if _, err := client.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: "nobody"}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("transfer to an unknown server: got %v, want InvalidArgument", err)
		}
	})
}

// A follower that forwarded a transfer waits for the old leader's response, even though another
// server leads by then.
func TestTransferLeadership_ThroughFollower(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		nodetest.DelayLinks(c, 5*time.Millisecond)
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		for range 20 {
			resp, err := apiv1.NewClusterClient(c.Dial("client", c.Others(l)[0])).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
			if err != nil || resp.Leader == l.Name {
				t.Fatalf("transfer from %s: got %v, %v, want another leader", l.Name, resp, err)
			}
			l = c.Leader(l)
		}
		nodetest.DelayLinks(c, 50*time.Millisecond)
		if _, err := apiv1.NewClusterClient(c.Dial("client", c.Others(l)[0])).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: l.Name}); err != nil {
			t.Errorf("removal of the leader %s: %v", l.Name, err)
		}
	})
}

// The leader abandons a transfer whose target responds slowly, but the target is elected anyway.
func TestTransferLeadership_SlowTarget(t *testing.T) {
	for _, remove := range []bool{false, true} {
		var l *raftnodetest.Server
		var late func(to string)
		var first sync.Once
		change := func(config *raftnode.Config) {
			config.Seams.Intercept = func(to, message string, answered bool) error {
				if message == "timeoutnow" && !answered {
					first.Do(func() { late(to) })
				}
				return nil
			}
		}
		nodetest.WithCluster(t, 3, change, func(t *testing.T, c *raftnodetest.Cluster) {
			l = c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			nodetest.DelayLinks(c, 50*time.Millisecond)
			late = func(to string) {
				c.Network.Delay(l.Host, to, 260*time.Millisecond)
				time.AfterFunc(400*time.Millisecond, func() { c.Network.Delay(l.Host, to, 50*time.Millisecond) })
			}
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			client := apiv1.NewClusterClient(c.Dial("client", c.Others(l)[0]))
			if remove {
				if _, err := client.RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: l.Name}); err != nil {
					t.Errorf("removal of the leader %s: %v", l.Name, err)
				}
				return
			}
			resp, err := client.TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
			if err != nil || resp.Leader == l.Name {
				t.Errorf("transfer from %s: got %v, %v, want another leader", l.Name, resp, err)
			}
		})
	}
}
