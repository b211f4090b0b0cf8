package raftnode_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// There are two unrelated clusters. One has a single server that has long been in use. The other
// loses a machine, and its address is reassigned to that single server, as happens with pods. Both
// servers have the same name, because they come from the same manifest.
func TestForeignCluster_ProbesReusedAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if strings.HasPrefix(c.RaftAddress, "elsewhere") || c.Expect > 3 {
			c.Join, c.Expect = nil, 1
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		x := c.Add("s1")
		x.Host = "elsewhere"
		x.Start()
		c.Leader(nil)
		time.Sleep(10 * time.Second)
		if !x.Node.Leads() {
			t.Fatal("it does not lead")
		}
		if _, err := apiv1.NewSessionsClient(c.Dial("client", x)).OpenSession(context.Background(), &apiv1.OpenSessionRequest{Holder: "somebody"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		first := c.Servers[0]
		first.Kill()
		x.Stop()
		x.Host = first.Host
		x.Start()
		time.Sleep(2 * time.Minute)
		select {
		case <-x.Node.Done():
			t.Errorf("it has ended: %v", x.Node.Wait())
		default:
		}
	})
}
