package raftnode_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A status without problems lists all servers, so a caller that waits for a healthy cluster can
// rely on the list.
func TestStatus_ReportsUnregisteredServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		for {
			resp, missing := nodetest.Status(t, c, c.Leader(nil)), ""
			for _, s := range resp.Servers {
				if s.GrpcAddress == "" {
					missing = s.Name
				}
			}
			if missing == "" && len(resp.Problems) == 0 {
				return
			}
			if missing != "" && !strings.Contains(strings.Join(resp.Problems, "\n"), missing) {
				t.Fatalf("%s is not registered, but the problems %q do not name it", missing, resp.Problems)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func TestRestart_KeepsCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		for range 3 {
			for _, s := range c.Servers {
				s.Kill()
			}
			for _, s := range c.Servers {
				s.Start()
			}
			if l := c.Leader(nil); l.Node.Cluster() != cluster {
				t.Errorf("got cluster %s, want %s", l.Node.Cluster(), cluster)
			}
			nodetest.AwaitConvergence(t, c, 3)
		}
	})
}

func TestRestart_AllAddressesChange(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, s := range c.Servers {
			s.Kill()
		}
		for i, s := range c.Servers {
			s.Host = fmt.Sprintf("moved%d", (i+1)%3)
		}
		for _, s := range c.Servers {
			s.Start()
		}
		c.Leader(nil)
		for range 500 {
			resp, moved := nodetest.Status(t, c, c.Leader(nil)), 0
			for _, s := range resp.Servers {
				if strings.HasPrefix(s.GrpcAddress, "moved") {
					moved++
				}
			}
			if moved == 3 {
				nodetest.AwaitConvergence(t, c, 3)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
		t.Fatal("the new addresses were not registered")
	})
}

// Join has the original addresses, none of which is still in use when the last server moves.
func TestRestart_AddressesChangeOneByOne(t *testing.T) {
	join := func(c *raftnode.Config) { c.Join = []string{"s1:7421", "s2:7421", "s3:7421"} }
	nodetest.WithCluster(t, 3, join, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, s := range c.Servers {
			time.Sleep(5 * time.Second) // all servers know each other's addresses
			s.Stop()
			s.Host = "moved-" + s.Name
			s.Start()
		}
		time.Sleep(5 * time.Second)
		for _, s := range nodetest.Status(t, c, c.Leader(nil)).Servers {
			if !s.Reachable || !strings.HasPrefix(s.RaftAddress, "moved-") {
				t.Errorf("%s is known at %s, reachable %v, want reachable at its new address", s.Name, s.RaftAddress, s.Reachable)
			}
		}
	})
}

func TestLog_ThrottledWhilePeersAreDown(t *testing.T) {
	var log bytes.Buffer
	listen := func(c *raftnode.Config) {
		if c.Name == "s1" {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		}
	}
	nodetest.WithCluster(t, 3, listen, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Servers[1].Stop()
		time.Sleep(time.Minute)
		c.Servers[2].Stop()
		time.Sleep(2 * time.Minute)
	})
	if n := bytes.Count(log.Bytes(), []byte("\n")); n > 60 || !strings.Contains(log.String(), "failed to make requestVote RPC") {
		t.Errorf("got %d log lines, want at most 60 that include the failed vote requests:\n%s", n, log.Bytes()[max(0, log.Len()-2000):])
	}
}

// None of the servers is a bootstrap server or at a Join address.
func TestRestart_AfterReplacingAllServers(t *testing.T) {
	join := func(c *raftnode.Config) { c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3 }
	nodetest.WithCluster(t, 3, join, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for i, old := range c.Servers[:3] {
			c.Add(fmt.Sprint("s", i+4)).Start()
			time.Sleep(3 * time.Second) // it has been promoted
			removeServer(t, c, c.Leader(nil), old.Name)
			old.Stop()
		}
		time.Sleep(5 * time.Second)
		for _, s := range c.Servers[3:] {
			s.Kill()
		}
		for _, s := range c.Servers[3:] {
			s.Start()
		}
		c.Leader(nil)
	})
}

// A server that is closed while it opens its stores releases them, so the same process can open
// them again.
func TestClose_WhileOpeningReleasesStores(t *testing.T) {
	var opening atomic.Bool
	nodetest.WithCluster(t, 1, func(config *raftnode.Config) {
		config.Seams.Write = func(string) error {
			if opening.CompareAndSwap(false, true) {
				time.Sleep(time.Second)
			}
			return nil
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		for !opening.Load() {
			time.Sleep(time.Millisecond)
		}
		s := c.Servers[0]
		s.Stop()
		s.Start()
		c.Leader(nil)
	})
}

func TestClose_TransfersLeadership(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		begin := time.Now()
		l.Stop()
		c.Leader(l)
		if took := time.Since(begin); took > 500*time.Millisecond {
			t.Errorf("another server leads %v after the leader was asked to stop, want at most 500ms", took)
		}
	})
}

// In a rolling restart, many members have yet to reconnect to the server that has just returned.
func TestClose_TransferAvoidsNewServers(t *testing.T) {
	restart := func(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server) {
		s.Stop()
		s.Start()
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second)
	}
	for name, restarted := range map[string][]int{"first": {0}, "second": {1}, "both": {0, 1}, "both in reverse": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
				l := c.Leader(nil)
				nodetest.AwaitConvergence(t, c, 3)
				followers := c.Others(l)
				time.Sleep(time.Second)
				for _, i := range restarted {
					restart(t, c, followers[i])
				}
				l.Stop()
				want := followers[1-restarted[len(restarted)-1]]
				if got := c.Leader(l); got != want {
					t.Errorf("%s leads, want %s, which has run for longer", got.Name, want.Name)
				}
			})
		})
	}
}

// Dead machines never respond, and a closing leader has only two seconds to transfer leadership.
func TestClose_TransferSkipsDeadServers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 5, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 5)
		l := c.Leader(nil)
		for _, s := range c.Others(l)[:2] {
			s.Isolate(true)
		}
		time.Sleep(20 * time.Second)
		if c.Leader(nil) != l {
			t.Fatal("the leader changed before the test could stop it")
		}
		_, before := l.Node.Group().Leader()
		next := c.Others(l)[2]
		l.Stop()
		if name, term := next.Node.Group().Leader(); name == "" || name == l.Name || term == before {
			t.Errorf("got leader %q in term %d, want a successor of %s after term %d", name, term, l.Name, before)
		}
	})
}

// claimsNoChange reports whether an error guarantees that nothing changed.
func claimsNoChange(err error) bool {
	return nodetest.Reason(err) != "" && nodetest.Reason(err) != apiv1.ReasonOutcomeUnknown
}

// If the deadline passes after a transfer has begun, the error must not claim that nothing changed.
func TestTransferLeadership_DeadlineIsUnknownOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		nodetest.DelayLinks(c, 40*time.Millisecond)
		unknown := 0
		for limit := 100 * time.Millisecond; limit < time.Second; limit += 20 * time.Millisecond {
			l := c.Leader(nil)
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			_, err := apiv1.NewClusterClient(c.Dial("client", l)).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
			cancel()
			if nodetest.Reason(err) == apiv1.ReasonOutcomeUnknown {
				unknown++
			}
			time.Sleep(5 * time.Second)
			if next := c.Leader(nil); claimsNoChange(err) && next != l {
				t.Errorf("timeout %v: %v claims no change, but %s has replaced %s", limit, err, next.Name, l.Name)
			}
		}
		if unknown == 0 {
			t.Error("no deadline passed during a transfer")
		}
	})
}

// wantRunning checks that a server has not stopped by itself.
func wantRunning(t *testing.T, s *raftnodetest.Server) {
	t.Helper()
	select {
	case <-s.Node.Done():
		t.Fatalf("%s stopped with %v, want it running", s.Name, s.Node.Wait())
	default:
	}
}
