package raftnode_test

import (
	"context"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A cluster shrinks to one server, which leads without hearing from any peer. It must keep running
// when another cluster takes over the removed servers' addresses, which are still in its --join.
func TestForeignCluster_AtRemovedServersAddresses(t *testing.T) {
	var first string
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		switch c.Name {
		case "x":
			c.Join, c.Expect = nil, 1
		case "y":
			c.Join, c.Expect = []string{first}, 0
		default:
			c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers have registered
		l := c.Leader(nil)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		for i, gone := range c.Others(l) {
			if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: gone.Name}); err != nil {
				t.Fatal(err)
			}
			gone.Stop()
			other := c.Add([]string{"x", "y"}[i])
			if other.Host = gone.Host; i == 0 {
				first = gone.Host + ":7421"
			}
			other.Start()
		}
		time.Sleep(time.Minute)
		if x, y := c.Servers[3].Node.Cluster(), c.Servers[4].Node.Cluster(); x != y || x == l.Node.Cluster() {
			t.Fatalf("the other cluster is %q and %q", x, y)
		}
		select {
		case <-l.Node.Done():
			t.Errorf("the leader has ended: %v", l.Node.Wait())
		default:
		}
	})
}

// A cluster has only ever had one server. Another cluster takes over a --join address that was
// reserved for its second server.
func TestForeignCluster_AtJoinAddressOfSingleServer(t *testing.T) {
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		if c.Expect = 1; c.Name == "x" {
			c.Join = nil
		} else {
			c.Join = []string{"s1:7421", "x:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		c.Add("x").Start()
		time.Sleep(time.Minute)
		select {
		case <-l.Node.Done():
			t.Errorf("the leader has ended: %v", l.Node.Wait())
		default:
		}
	})
}
