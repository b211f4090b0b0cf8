package raftnode_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

func TestJoin_PromotesNewServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		late := c.Add("s4")
		late.Start()
		for range 600 {
			resp := nodetest.Status(t, c, c.Leader(nil))
			voters := 0
			for _, s := range resp.Servers {
				if s.Role == apiv1.Role_LEADER || s.Role == apiv1.Role_FOLLOWER {
					voters++
				}
			}
			if voters == 4 {
				nodetest.AwaitConvergence(t, c, 4)
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
		t.Fatal("s4 is not a voter after 30s")
	})
}

// A server reports that it is a voter only when it is one, because an operator who replaces servers
// removes the next old one at that point.
func TestJoin_ReportsVoterOnlyAfterPromotion(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		late := c.Add("s4")
		nodetest.DelayLinks(c, 20*time.Millisecond)
		late.Start()
		client := apiv1.NewClusterClient(c.Dial("client", late))
		for range 30000 {
			time.Sleep(time.Millisecond)
			s, err := client.ServerStatus(t.Context(), &apiv1.ServerStatusRequest{})
			if err != nil || s.Role != apiv1.Role_FOLLOWER {
				continue
			}
			for _, x := range nodetest.Status(t, c, l).Servers {
				if x.Name == late.Name && x.Role == apiv1.Role_FOLLOWER {
					return
				}
			}
			t.Fatalf("s4 reports that it is a voter, but the leader does not: %v", s)
		}
		t.Fatal("s4 is not a voter after 30s")
	})
}

// If the cluster has no room for another name, the new server is not added to Raft's configuration
// either, and logs why.
func TestJoin_RejectedWhenNamesRunOut(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var log bytes.Buffer
	logged := func(c *raftnode.Config) {
		if c.Name == "s2" {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		}
	}
	nodetest.WithCluster(t, 1, logged, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 1)
		g := c.Leader(nil).Node.Group()
		var gone [][]byte
		for i := range snapshot.ServersMax - g.View().ServerCount() {
			b, err := fsm.Encode(fsm.Command{Body: &fsm.RemoveServer{Name: fmt.Sprint("gone-", i)}})
			if err != nil {
				t.Fatal(err)
			}
			gone = append(gone, b)
		}
		if _, err := g.ProposeAll(t.Context(), gone); err != nil {
			t.Fatal(err)
		}
		out := c.Add("s2")
		out.Start()
		time.Sleep(50 * time.Second)
		if s := g.Servers(); len(s) != 1 {
			t.Errorf("got Raft servers %v, want only s1", s)
		}
		out.Stop()
		if n := strings.Count(log.String(), "1024 server names"); n != 1 {
			t.Errorf("the limit was logged %d times, want 1:\n%.1000s", n, log.String())
		}
	})
}

// Another cluster probes its former server at an address that now belongs to a new cluster. A
// server joins only the cluster at its Join addresses.
func TestJoin_IgnoresUnlistedCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.Name == "x" || c.Name == "y" {
			c.Expect, c.Join = 2, []string{"x:7421", "y:7421"}
		} else {
			c.Expect, c.Join = 3, []string{"s1:7421", "s2:7421", "s3:7421", "x:7421", "y:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		for _, s := range c.Servers[1:] { // so that there is always a recent probe
			s.Stop()
			time.Sleep(700 * time.Millisecond)
			s.Start()
		}
		other := c.Leader(nil).Node.Cluster()
		x, y := c.Add("x"), c.Add("y")
		c.Network.Cut("x", "y", true)
		c.Network.Cut("y", "x", true)
		x.Start()
		y.Start()
		time.Sleep(5 * time.Second)
		if got := x.Node.Cluster(); got != "" {
			t.Errorf("x joined %s, which is at none of its Join addresses", got)
		}
		c.Network.Cut("x", "y", false)
		c.Network.Cut("y", "x", false)
		time.Sleep(5 * time.Second)
		if !x.Node.IsLeader() && !y.Node.IsLeader() {
			t.Error("neither x nor y is a leader")
		}
		if x.Node.Cluster() != y.Node.Cluster() || x.Node.Cluster() == other {
			t.Errorf("x and y are in the clusters %s and %s, want the same one and not %s", x.Node.Cluster(), y.Node.Cluster(), other)
		}
	})
}

func TestJoinCluster(t *testing.T) {
	const other = "aaaaaaaaaaaaaaaaaaaa"
	want := other
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		c.Expect = 1
		if c.Name == "s2" {
			c.JoinCluster = want
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		s := c.Add("s2")
		for _, step := range [][2]string{{other, ""}, {cluster, cluster}} {
			want = step[0]
			s.Start()
			time.Sleep(5 * time.Second)
			if got := s.Node.Cluster(); got != step[1] {
				t.Errorf("told to join %s: joined %q, want %q", want, got, step[1])
			}
			s.Stop()
		}
		want = other
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrForeignCluster) {
			t.Errorf("on another cluster's directory: got %v, want ErrForeignCluster", err)
		}
		want = "prod"
		if field, ok := errors.AsType[*raftnode.FieldError](s.TryStart()); !ok || field.Field != "JoinCluster" {
			t.Errorf("with an invalid ID: got %v, want an error for JoinCluster", field)
		}
	})
}
